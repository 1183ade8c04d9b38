paths:
  /:
    get:
      operationId: getIndex
      tags: [node]
      summary: Show name, version and links
      responses:
        200: &index
          description: The program.
          content:
            application/json:
              schema: {$ref: schemas/Index}
              example: {name: quorate, version: 0.1.0, links: {keys: /kv, openapi: /openapi.json}}
        303: {description: A browser is sent to `/ui`., headers: {Location: {required: true, schema: {type: string}}}}
    options:
      operationId: probeIndex
      tags: [node]
      summary: The same, for load balancers
      responses: {200: *index}

  /openapi.json:
    get:
      operationId: getOpenApi
      tags: [node]
      summary: Download this document
      responses: {200: {description: The document., content: {application/json: {schema: {type: object}}}}}

  /ui:
    get:
      operationId: getPage
      tags: [node]
      summary: Open the page for people
      responses: {200: {description: The page. It loads its files from `/ui/`., content: {text/html: {schema: {type: string}}}}}

  /metrics:
    get:
      operationId: getMetrics
      tags: [node]
      summary: Read the metrics
      problems: [internal]
      responses: {200: {description: The text format of Prometheus., content: {text/plain: {schema: {type: string}}}}}

  /healthz:
    get:
      operationId: probeHealth
      tags: [node]
      summary: The same as `/livez` without parameters
      problems: [not-live]
      responses: &ok
        200: {description: "`ok`", content: {text/plain: {schema: {type: string, pattern: ok$}, example: ok}}}

  /livez:
    get:
      operationId: probeLive
      tags: [node]
      summary: Ask whether the process works
      parameters: &checks
        - &verbose {name: verbose, in: query, description: List etcd's named checks. `/livez` runs its check only then. The value does not matter., schema: {type: string}}
        - {name: exclude, in: query, description: Checks to leave out., schema: {type: array, items: {$ref: schemas/Check}}}
      problems: [not-live]
      responses: *ok

  /livez/{check}:
    get:
      operationId: checkLive
      tags: [node]
      summary: Run one check of `/livez`
      parameters: [{name: check, in: path, required: true, schema: {type: string, enum: [serializable_read]}}, *verbose]
      problems: [not-live, not-found]
      responses: *ok

  /readyz:
    get:
      operationId: probeReady
      tags: [node]
      summary: Ask whether the node can serve
      description: It runs all named checks that are not excluded.
      parameters: *checks
      responses: *ok

  /readyz/{check}:
    get:
      operationId: checkReady
      tags: [node]
      summary: Run one check of `/readyz`
      parameters: [{name: check, in: path, required: true, schema: {$ref: schemas/Check}}, *verbose]
      problems: [not-found]
      responses: *ok

components:
  schemas:
    Check: {type: string, enum: [serializable_read, data_corruption, linearizable_read, non_learner]}
    Index:
      properties:
        name: {type: string}
        version: {type: string}
        links: {type: object, additionalProperties: {type: string}}

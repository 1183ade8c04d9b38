paths:
  /:
    get:
      operationId: getIndex
      tags: [node]
      summary: Show name, version and links
      responses:
        "200": &index
          description: The server's name and version.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Index"}
              example: {name: quorate, version: 0.1.0, links: {keys: /kv, openapi: /openapi.json}}
        "303":
          description: A browser is redirected to `/ui`.
          headers: {Location: {required: true, schema: {type: string}}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}
    options:
      operationId: probeIndex
      tags: [node]
      summary: The same, for load balancers
      responses:
        "200": *index
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

  /openapi.json:
    get:
      operationId: getOpenApi
      tags: [node]
      summary: Download this document
      responses:
        "200": {description: The document., content: {application/json: {schema: {type: object}}}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

  /ui:
    get:
      operationId: getPage
      tags: [node]
      summary: Open the web UI
      responses:
        "200": {description: The page. It loads its files from `/ui/`., content: {text/html: {schema: {type: string}}}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

  /metrics:
    get:
      operationId: getMetrics
      tags: [node]
      summary: Read the metrics
      responses:
        "200": {description: The text format of Prometheus., content: {text/plain: {schema: {type: string}}}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/Internal"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

  /healthz:
    get:
      operationId: probeHealth
      tags: [node]
      summary: The same as `/livez` without parameters
      responses: &okHealth
        "200": &ok {description: "`ok`", content: {text/plain: {schema: {type: string, pattern: ok$}, example: ok}}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NotLive"}

  /livez:
    get:
      operationId: probeLive
      tags: [node]
      summary: Liveness probe
      parameters: &checks
        - &verbose
          name: verbose
          in: query
          description: List etcd's named checks. `/livez` runs its check only then. The value does not matter.
          schema: {type: string}
        - name: exclude
          in: query
          description: Checks to leave out.
          schema: {type: array, items: {$ref: "#/components/schemas/Check"}}
      responses: *okHealth
    options:
      operationId: probeLiveByOptions
      tags: [node]
      summary: The same, for load balancers
      parameters: *checks
      responses: *okHealth

  /livez/{check}:
    get:
      operationId: checkLive
      tags: [node]
      summary: Run one check of `/livez`
      parameters: [{name: check, in: path, required: true, schema: {type: string, enum: [serializable_read]}}, *verbose]
      responses:
        "200": *ok
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/NotFound"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NotLive"}

  /readyz:
    get:
      operationId: probeReady
      tags: [node]
      summary: Readiness probe
      description: Runs all named checks that are not excluded.
      parameters: *checks
      responses: &okReady
        "200": *ok
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}
    options:
      operationId: probeReadyByOptions
      tags: [node]
      summary: The same, for load balancers
      parameters: *checks
      responses: *okReady

  /readyz/{check}:
    get:
      operationId: checkReady
      tags: [node]
      summary: Run one check of `/readyz`
      parameters: [{name: check, in: path, required: true, schema: {$ref: "#/components/schemas/Check"}}, *verbose]
      responses:
        "200": *ok
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/NotFound"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

components:
  schemas:
    Check: {type: string, enum: [serializable_read, data_corruption, linearizable_read, non_learner]}
    Index:
      type: object
      required: [name, version, links]
      properties:
        name: {type: string}
        version: {type: string}
        links: {type: object, additionalProperties: {type: string}}

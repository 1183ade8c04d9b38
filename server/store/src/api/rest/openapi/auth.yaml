paths:
  /auth:
    get:
      operationId: getAuth
      tags: [users]
      summary: Show whether authentication is enabled
      responses:
        "200": &state
          description: The authentication status.
          content:
            application/json:
              schema:
                type: object
                required: [enabled, revision]
                properties:
                  enabled: {type: boolean}
                  revision:
                    $ref: "common.yaml#/components/schemas/Count"
                    description: Increases with every change to users or roles.
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
    put:
      operationId: setAuth
      tags: [users]
      summary: Enable or disable authentication
      description: Enabling requires a user root who has the role root and can authenticate.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              additionalProperties: false
              type: object
              required: [enabled]
              properties: {enabled: {type: boolean}}
      responses:
        "200": *state
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "409": {$ref: "problems.yaml#/components/responses/Conflict"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /auth/login:
    post:
      operationId: logIn
      tags: [users]
      summary: Get a token for a name and a password
      requestBody:
        required: true
        content:
          application/json:
            schema:
              additionalProperties: false
              type: object
              required: [name, password]
              properties:
                name: {type: string}
                password: {type: string, format: password}
      responses:
        "200":
          description: A `Bearer` token that every node accepts.
          content:
            application/json:
              schema:
                type: object
                required: [token, idle_s]
                properties:
                  token: {type: string}
                  idle_s:
                    $ref: "common.yaml#/components/schemas/Count"
                    description: A node rejects the token after this many idle seconds.
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "409": {$ref: "problems.yaml#/components/responses/Conflict"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}

  /auth/me:
    get:
      operationId: getOwnUser
      tags: [users]
      summary: Show the authenticated user
      responses:
        "200":
          description: The user. The name is null if authentication is disabled.
          content:
            application/json:
              schema:
                type: object
                required: [name, roles]
                properties:
                  name: {type: [string, "null"]}
                  roles: {type: array, items: {$ref: "#/components/schemas/AuthName"}}
                  has_password: {type: boolean}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}

  /auth/users:
    get:
      operationId: listUsers
      tags: [users]
      summary: List the users
      responses:
        "200":
          description: Sorted by name.
          content:
            application/json:
              schema:
                type: object
                required: [users]
                properties: {users: {type: array, items: {$ref: "#/components/schemas/User"}}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
    post:
      operationId: addUser
      tags: [users]
      summary: Add a user
      description: Without a password or its hash, the user can authenticate only with a certificate.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              additionalProperties: false
              type: object
              required: [name]
              properties:
                name: {$ref: "#/components/schemas/AuthName"}
                password: &password {type: [string, "null"], format: password, minLength: 1}
                password_hash: &hash {type: [string, "null"], description: A PHC string of argon2id.}
            example: {name: ann, password: correct horse}
      responses: &addedResponses
        "201": {description: Created.}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "409": {$ref: "problems.yaml#/components/responses/Conflict"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /auth/users/{name}:
    get:
      operationId: getUser
      tags: [users]
      summary: Show a user
      parameters: &name [{$ref: "#/components/parameters/AuthName"}]
      responses:
        "200": {description: The user., content: {application/json: {schema: {$ref: "#/components/schemas/User"}}}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/NotFound"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
    delete:
      operationId: deleteUser
      tags: [users]
      summary: Delete a user
      parameters: *name
      responses: &doneResponses
        "204": {description: Done.}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/NotFound"}
        "409": {$ref: "problems.yaml#/components/responses/Conflict"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /auth/users/{name}/password:
    put:
      operationId: setPassword
      tags: [users]
      summary: Change a user's password
      description: >-
        Revokes the user's tokens. Users without the role root can change only their own password, and must send the old
        one with Basic authentication.
      parameters: *name
      requestBody:
        required: true
        content:
          application/json:
            schema: {additionalProperties: false, type: object, properties: {password: *password, password_hash: *hash}}
            example: {password: correct horse}
      responses: *doneResponses

  /auth/users/{name}/tokens:
    delete:
      operationId: endTokens
      tags: [users]
      summary: Revoke all tokens of a user
      parameters: *name
      responses: *doneResponses

  /auth/users/{name}/roles/{role}:
    put:
      operationId: grantRole
      tags: [users]
      summary: Grant a role to a user
      parameters: &pair
        - {$ref: "#/components/parameters/AuthName"}
        - {name: role, in: path, required: true, schema: {$ref: "#/components/schemas/AuthName"}}
      responses: *doneResponses
    delete:
      operationId: revokeRole
      tags: [users]
      summary: Revoke a role from a user
      parameters: *pair
      responses: *doneResponses

  /auth/roles:
    get:
      operationId: listRoles
      tags: [users]
      summary: List the roles
      responses:
        "200":
          description: Sorted by name.
          content:
            application/json:
              schema:
                type: object
                required: [roles]
                properties: {roles: {type: array, items: {$ref: "#/components/schemas/AuthRole"}}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
    post:
      operationId: addRole
      tags: [users]
      summary: Add a role
      requestBody:
        required: true
        content:
          application/json:
            schema:
              additionalProperties: false
              type: object
              required: [name]
              properties: {name: {$ref: "#/components/schemas/AuthName"}}
      responses: *addedResponses

  /auth/roles/{name}:
    get:
      operationId: getRole
      tags: [users]
      summary: Show a role
      parameters: *name
      responses:
        "200": {description: The role., content: {application/json: {schema: {$ref: "#/components/schemas/AuthRole"}}}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/NotFound"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
    delete:
      operationId: deleteRole
      tags: [users]
      summary: Delete a role and revoke it from all users
      parameters: *name
      responses: *doneResponses

  /auth/roles/{name}/permissions:
    put:
      operationId: grantPermission
      tags: [users]
      summary: Grant a permission to a role
      description: >-
        Specify the keys with `key`, `prefix`, or `from` and optionally `to`. Replaces any permission for the same keys.
      parameters: &range
        - {$ref: "#/components/parameters/AuthName"}
        - {name: key, in: query, description: One key., schema: {type: string, minLength: 1}}
        - name: prefix
          in: query
          description: All keys with this prefix, which may be empty.
          schema: {type: string}
          example: app/
        - {name: from, in: query, description: This key and those after it., schema: {type: string, minLength: 1}}
        - {name: to, in: query, description: Only the keys before this one., schema: {type: string, minLength: 1}}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              additionalProperties: false
              type: object
              required: [access]
              properties: {access: {$ref: "#/components/schemas/Access"}}
      responses: *doneResponses
    delete:
      operationId: revokePermission
      tags: [users]
      summary: Revoke a role's permission for exactly these keys
      parameters: *range
      responses: *doneResponses

components:
  parameters:
    AuthName: {name: name, in: path, required: true, schema: {$ref: "#/components/schemas/AuthName"}}

  schemas:
    AuthName: {type: string, minLength: 1, maxLength: 255, description: The name of a user or a role., examples: [app]}
    Access: {type: string, enum: [read, write, readwrite]}
    User:
      type: object
      required: [name, roles, has_password]
      properties:
        name: {$ref: "#/components/schemas/AuthName"}
        roles: {type: array, items: {$ref: "#/components/schemas/AuthName"}}
        has_password: {type: boolean}
    AuthRole:
      type: object
      required: [name, permissions]
      properties:
        name: {$ref: "#/components/schemas/AuthName"}
        permissions:
          type: array
          items:
            description: Has `key`, `prefix`, or `from` and optionally `to`.
            type: object
            required: [access]
            properties:
              access: {$ref: "#/components/schemas/Access"}
              key: {$ref: "common.yaml#/components/schemas/Key"}
              prefix: {$ref: "common.yaml#/components/schemas/KeyPrefix"}
              from: {$ref: "common.yaml#/components/schemas/Key"}
              to: {$ref: "common.yaml#/components/schemas/Key"}

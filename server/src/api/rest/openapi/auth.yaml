security: [{}, {token: []}, {password: []}, {certificate: []}]

paths:
  /auth:
    get:
      operationId: getAuth
      tags: [users]
      summary: Ask whether a login is required
      problems: [read]
      responses: &state
        200:
          description: The state.
          content:
            application/json:
              schema:
                properties:
                  enabled: {type: boolean}
                  revision: {$ref: schemas/Count, description: It grows with each change of the users and roles.}
    put:
      operationId: setAuth
      tags: [users]
      summary: Switch the login on or off
      description: It is switched on only if there is a user root who has the role root and can log in.
      requestBody:
        required: true
        content:
          application/json:
            schema: {additionalProperties: false, properties: {enabled: {type: boolean}}}
      problems: [write, invalid-query, conflict]
      responses: *state

  /auth/login:
    post:
      operationId: logIn
      tags: [users]
      summary: Get a token for a name and a password
      requestBody:
        required: true
        content:
          application/json:
            schema: {additionalProperties: false, properties: {name: {type: string}, password: {type: string, format: password}}}
      problems: [read, invalid-query, too-large, conflict]
      responses:
        200:
          description: Send it as `Bearer` to any node.
          content:
            application/json:
              schema:
                properties:
                  token: {type: string}
                  idle_s: {$ref: schemas/Count, description: It ends at a node that has not seen it for so long.}

  /auth/me:
    get:
      operationId: getOwnUser
      tags: [users]
      summary: Ask who is logged in
      problems: [read]
      responses:
        200:
          description: The user. The name is null if no login is required.
          content:
            application/json:
              schema:
                properties:
                  name: {type: [string, "null"]}
                  roles: {type: array, items: {$ref: schemas/AuthName}}
                  has_password?: {type: boolean}

  /auth/users:
    get:
      operationId: listUsers
      tags: [users]
      summary: List the users
      problems: [read]
      responses:
        200:
          description: In the order of their names.
          content: {application/json: {schema: {properties: {users: {type: array, items: {$ref: schemas/User}}}}}}
    post:
      operationId: addUser
      tags: [users]
      summary: Add a user
      description: Without a password or its hash, the user can only come with a certificate.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              additionalProperties: false
              properties:
                name: {$ref: schemas/AuthName}
                password?: &password {type: [string, "null"], format: password, minLength: 1}
                password_hash?: &hash {type: [string, "null"], description: A PHC string of argon2id.}
            example: {name: ann, password: correct horse}
      problems: &add [write, invalid-query, conflict]
      responses: &added {201: {description: It is added.}}

  /auth/users/{name}:
    get:
      operationId: getUser
      tags: [users]
      summary: Show a user
      parameters: &name [{$ref: parameters/AuthName}]
      problems: [read, not-found]
      responses: {200: {description: The user., content: {application/json: {schema: {$ref: schemas/User}}}}}
    delete:
      operationId: deleteUser
      tags: [users]
      summary: Delete a user
      parameters: *name
      problems: &edit [write, invalid-query, not-found, conflict]
      responses: &done {204: {description: It is done.}}

  /auth/users/{name}/password:
    put:
      operationId: setPassword
      tags: [users]
      summary: Give a user another password
      description: It ends the user's tokens. Without the role root, a user can set only the own one, and must send the old one by Basic.
      parameters: *name
      requestBody:
        required: true
        content:
          application/json:
            schema: {additionalProperties: false, properties: {"password?": *password, "password_hash?": *hash}}
            example: {password: correct horse}
      problems: *edit
      responses: *done

  /auth/users/{name}/tokens:
    delete:
      operationId: endTokens
      tags: [users]
      summary: End all tokens of a user
      parameters: *name
      problems: *edit
      responses: *done

  /auth/users/{name}/roles/{role}:
    put:
      operationId: grantRole
      tags: [users]
      summary: Give a user a role
      parameters: &pair
        - {$ref: parameters/AuthName}
        - {name: role, in: path, required: true, schema: {$ref: schemas/AuthName}}
      problems: *edit
      responses: *done
    delete:
      operationId: revokeRole
      tags: [users]
      summary: Take a role from a user
      parameters: *pair
      problems: *edit
      responses: *done

  /auth/roles:
    get:
      operationId: listRoles
      tags: [users]
      summary: List the roles
      problems: [read]
      responses:
        200:
          description: In the order of their names.
          content: {application/json: {schema: {properties: {roles: {type: array, items: {$ref: schemas/AuthRole}}}}}}
    post:
      operationId: addRole
      tags: [users]
      summary: Add a role
      requestBody:
        required: true
        content:
          application/json:
            schema: {additionalProperties: false, properties: {name: {$ref: schemas/AuthName}}}
      problems: *add
      responses: *added

  /auth/roles/{name}:
    get:
      operationId: getRole
      tags: [users]
      summary: Show a role
      parameters: *name
      problems: [read, not-found]
      responses: {200: {description: The role., content: {application/json: {schema: {$ref: schemas/AuthRole}}}}}
    delete:
      operationId: deleteRole
      tags: [users]
      summary: Delete a role and take it from all users
      parameters: *name
      problems: *edit
      responses: *done

  /auth/roles/{name}/permissions:
    put:
      operationId: grantPermission
      tags: [users]
      summary: Give a role a permission
      description: Name the keys by `key`, by `prefix`, or by `from` and perhaps `to`. It replaces a permission for the same keys.
      parameters: &range
        - {$ref: parameters/AuthName}
        - {name: key, in: query, description: One key., schema: {type: string, minLength: 1}}
        - {name: prefix, in: query, description: All keys that begin with this. It may be empty., schema: {type: string}, example: app/}
        - {name: from, in: query, description: This key and those after it., schema: {type: string, minLength: 1}}
        - {name: to, in: query, description: Only the keys before this one., schema: {type: string, minLength: 1}}
      requestBody:
        required: true
        content:
          application/json:
            schema: {additionalProperties: false, properties: {access: {$ref: schemas/Access}}}
      problems: *edit
      responses: *done
    delete:
      operationId: revokePermission
      tags: [users]
      summary: Take the permission for exactly these keys from a role
      parameters: *range
      problems: *edit
      responses: *done

components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: Of `POST /auth/login`.}
    password: {type: http, scheme: basic}
    certificate: {type: mutualTLS, description: Its common name is the user.}
  parameters:
    AuthName: {name: name, in: path, required: true, schema: {$ref: schemas/AuthName}}
  schemas:
    AuthName: {type: string, minLength: 1, maxLength: 255, description: The name of a user or a role., examples: [app]}
    Access: {type: string, enum: [read, write, readwrite]}
    User:
      properties:
        name: {$ref: schemas/AuthName}
        roles: {type: array, items: {$ref: schemas/AuthName}}
        has_password: {type: boolean}
    AuthRole:
      properties:
        name: {$ref: schemas/AuthName}
        permissions:
          type: array
          items:
            description: It has `key`, or `prefix`, or `from` and perhaps `to`.
            properties:
              access: {$ref: schemas/Access}
              key?: {$ref: schemas/Key}
              prefix?: {$ref: schemas/KeyPrefix}
              from?: {$ref: schemas/Key}
              to?: {$ref: schemas/Key}

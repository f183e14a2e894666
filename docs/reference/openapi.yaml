# node/tests/inside/openapi.rs compares this description with the router and with the responses of a node.
openapi: 3.1.0
info:
  title: Varve HTTP API
  version: v1
  license: { name: Apache 2.0, identifier: Apache-2.0 }
  description: |
    Varve implements the HTTP APIs of Prometheus and Alertmanager, and parts of Mimir's. This description has response
    schemas for the endpoints that Prometheus and Alertmanager do not have. All routes are also served under `/prometheus`.

    Authentication is off by default. When it is on, `x-permission` is the permission that an operation requires: `read`,
    `write`, `rules`, `cluster` or `admin`. `any` means any login, and `none` means no login. Unauthenticated requests get
    401, and requests without the permission get 403. `admin` operations on a node or the cluster also require a login
    that is not restricted to tenants.

    Every response has an `x-varve-request-id` header: the trace ID of a valid `traceparent` header, or a generated ID.
externalDocs: { description: The manual, url: ../../docs/api.md }
servers:
  - { url: ../.., description: The node that serves this description. }
security: [{}, { basic: [] }, { bearer: [] }, { certificate: [] }]
tags:
  - { name: Queries, description: "Requires the `querier` role." }
  - { name: Cardinality, description: Series counts and limits of a tenant. }
  - { name: Ingestion, description: Remote write and scraping. }
  - { name: Rules, description: "The routes under `/config` require the `ruler` role." }
  - { name: Alertmanager, description: "Requires the `ruler` role. Paths under `/api/v2` may end with a slash." }
  - { name: Cluster, description: "The state of the cluster, and the commands of `varve cluster` and `varve archive`." }
  - { name: Node, description: The status and lifecycle of one process. }
  - { name: Profiling, description: "Requires `--web.enable-pprof`." }
  - { name: Web UI, description: "Pages, their assets and the manual." }
paths:
  /api/v1/query:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/query" }
      - { $ref: "#/components/parameters/time" }
      - { $ref: "#/components/parameters/timeout" }
      - { $ref: "#/components/parameters/limit" }
      - { $ref: "#/components/parameters/lookback" }
      - { $ref: "#/components/parameters/stats" }
      - { $ref: "#/components/parameters/trace" }
      - { $ref: "#/components/parameters/consistency" }
      - { $ref: "#/components/parameters/partial" }
      - { $ref: "#/components/parameters/dedup" }
      - { $ref: "#/components/parameters/replicaLabels" }
      - { $ref: "#/components/parameters/storeMatch" }
      - { $ref: "#/components/parameters/resolution" }
      - { $ref: "#/components/parameters/mode" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Queries]
      summary: Evaluate an instant query
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Queries]
      summary: Evaluate an instant query
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/query_range:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/query" }
      - name: start
        in: query
        required: true
        description: "The start of the range: RFC 3339 or Unix seconds."
        schema: { type: string }
      - name: end
        in: query
        required: true
        description: "The end of the range: RFC 3339 or Unix seconds."
        schema: { type: string }
      - name: step
        in: query
        required: true
        description: "The resolution, as a duration or in seconds."
        schema: { type: string }
      - { $ref: "#/components/parameters/timeout" }
      - { $ref: "#/components/parameters/limit" }
      - { $ref: "#/components/parameters/lookback" }
      - { $ref: "#/components/parameters/stats" }
      - { $ref: "#/components/parameters/trace" }
      - { $ref: "#/components/parameters/nocache" }
      - { $ref: "#/components/parameters/consistency" }
      - { $ref: "#/components/parameters/partial" }
      - { $ref: "#/components/parameters/dedup" }
      - { $ref: "#/components/parameters/replicaLabels" }
      - { $ref: "#/components/parameters/storeMatch" }
      - { $ref: "#/components/parameters/resolution" }
      - { $ref: "#/components/parameters/mode" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Queries]
      summary: Evaluate a range query
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Queries]
      summary: Evaluate a range query
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/query_explain:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/query" }
      - { $ref: "#/components/parameters/time" }
      - { $ref: "#/components/parameters/start" }
      - { $ref: "#/components/parameters/end" }
      - { name: step, in: query, description: "The resolution, as a duration or in seconds.", schema: { type: string } }
      - { $ref: "#/components/parameters/lookback" }
      - { $ref: "#/components/parameters/consistency" }
      - { $ref: "#/components/parameters/partial" }
      - { $ref: "#/components/parameters/dedup" }
      - { $ref: "#/components/parameters/replicaLabels" }
      - { $ref: "#/components/parameters/storeMatch" }
      - { $ref: "#/components/parameters/resolution" }
      - { $ref: "#/components/parameters/mode" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Queries]
      summary: Show the plan of a query
      description: "With `start`, `end` and `step`, explains a range query."
      x-permission: read
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/Explanation" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Queries]
      summary: Show the plan of a query
      description: "With `start`, `end` and `step`, explains a range query."
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/Explanation" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/query_exemplars:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/query" }
      - { $ref: "#/components/parameters/start" }
      - { $ref: "#/components/parameters/end" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Queries]
      summary: Query exemplars
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Queries]
      summary: Query exemplars
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/sql:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: query, in: query, required: true, description: One read-only SQL statement., schema: { type: string } }
      - name: format
        in: query
        description: Overrides the Accept header.
        schema: { type: string, enum: [json, csv, arrow, parquet] }
      - { name: limit, in: query, description: The maximum number of rows. JSON only., schema: { type: integer } }
      - name: pushdown
        in: query
        description: Whether conditions are pushed down to storage.
        schema: { type: boolean, default: true }
      - { $ref: "#/components/parameters/timeout" }
    get:
      tags: [Queries]
      summary: Run an SQL query
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/SqlResult" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Queries]
      summary: Run an SQL query
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200": { $ref: "#/components/responses/SqlResult" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/format_query:
    parameters: [{ $ref: "#/components/parameters/query" }]
    get:
      tags: [Queries]
      summary: Format a query
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Queries]
      summary: Format a query
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/parse_query:
    parameters: [{ $ref: "#/components/parameters/query" }]
    get:
      tags: [Queries]
      summary: Return the syntax tree of a query
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Queries]
      summary: Return the syntax tree of a query
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/series:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - name: "match[]"
        in: query
        description: Series selectors.
        schema: { type: array, items: { type: string } }
        required: true
      - { $ref: "#/components/parameters/start" }
      - { $ref: "#/components/parameters/end" }
      - { $ref: "#/components/parameters/limit" }
      - { $ref: "#/components/parameters/consistency" }
      - { $ref: "#/components/parameters/partial" }
      - { $ref: "#/components/parameters/dedup" }
      - { $ref: "#/components/parameters/replicaLabels" }
      - { $ref: "#/components/parameters/storeMatch" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Queries]
      summary: Find series
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Queries]
      summary: Find series
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/labels:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/match" }
      - { $ref: "#/components/parameters/start" }
      - { $ref: "#/components/parameters/end" }
      - { $ref: "#/components/parameters/limit" }
      - { $ref: "#/components/parameters/consistency" }
      - { $ref: "#/components/parameters/partial" }
      - { $ref: "#/components/parameters/dedup" }
      - { $ref: "#/components/parameters/replicaLabels" }
      - { $ref: "#/components/parameters/storeMatch" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Queries]
      summary: List label names
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Queries]
      summary: List label names
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  "/api/v1/label/{name}/values":
    parameters:
      - { name: name, in: path, required: true, description: The label name., schema: { type: string } }
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/match" }
      - { $ref: "#/components/parameters/start" }
      - { $ref: "#/components/parameters/end" }
      - { $ref: "#/components/parameters/limit" }
      - { $ref: "#/components/parameters/consistency" }
      - { $ref: "#/components/parameters/partial" }
      - { $ref: "#/components/parameters/dedup" }
      - { $ref: "#/components/parameters/replicaLabels" }
      - { $ref: "#/components/parameters/storeMatch" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Queries]
      summary: List the values of a label
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/metadata:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: metric, in: query, description: A metric name., schema: { type: string } }
      - { $ref: "#/components/parameters/limit" }
      - name: limit_per_metric
        in: query
        description: The maximum number of entries per metric.
        schema: { type: integer }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Queries]
      summary: List metric metadata
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/read:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    post:
      tags: [Queries]
      summary: Remote read
      x-permission: read
      parameters:
        - { name: external_labels, in: query, description: "Whether the node's external labels are added.", schema: { type: boolean, default: true } }
        - { $ref: "#/components/parameters/mode" }
      requestBody:
        description: "A Snappy-compressed `ReadRequest`."
        required: true
        content: { application/x-protobuf: {} }
      responses:
        "200":
          description: Samples or streamed chunks.
          headers:
            X-Varve-Warning: { description: Why samples may be missing. Can be repeated., schema: { type: string } }
          content: { application/x-protobuf: {}, application/x-streamed-protobuf: {} }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/fragment:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    post:
      tags: [Queries]
      summary: Run part of a query for another Varve cluster
      x-permission: read
      requestBody:
        description: "A `PushdownRequest`; see `docs/internals/formats/pushdown.md`."
        required: true
        content: { application/vnd.varve.pushdown.v1: {} }
      responses:
        "200":
          description: Frames with the result, and a trailer.
          content: { application/vnd.varve.pushdown.v1: {} }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/index:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    post:
      tags: [Queries]
      summary: List series, labels, metadata or exemplars for another Varve cluster
      x-permission: read
      requestBody:
        description: "A `PushdownRequest`; see `docs/internals/formats/pushdown.md`."
        required: true
        content: { application/vnd.varve.pushdown.v1: {} }
      responses:
        "200":
          description: Frames with the list, and a trailer.
          content: { application/vnd.varve.pushdown.v1: {} }
        default: { $ref: "#/components/responses/Error" }
  /federate:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/match" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Queries]
      summary: Return the latest samples for federation
      x-permission: read
      responses:
        "200":
          description: The samples.
          headers:
            X-Varve-Warning: { description: Why samples may be missing. Can be repeated., schema: { type: string } }
          content: { text/plain: {} }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/active_queries:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Queries]
      summary: List the active queries of this process
      x-permission: read
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { type: array, items: { $ref: "#/components/schemas/QueryRun" } }
        default: { $ref: "#/components/responses/Error" }
  "/api/v1/status/active_queries/{id}":
    parameters:
      - { name: id, in: path, required: true, description: The ID of an active query., schema: { type: string } }
      - { $ref: "#/components/parameters/tenant" }
    delete:
      tags: [Queries]
      summary: Cancel a query
      x-permission: admin
      responses:
        "204": { description: The query was canceled. }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/top_queries:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Queries]
      summary: List the most expensive and slow queries of this process
      x-permission: read
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/TopQueries" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/features:
    get:
      tags: [Queries]
      summary: List the enabled features of PromQL and the API
      x-permission: any
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/usage:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - name: "ignore[]"
        in: query
        description: Selectors whose recorded queries do not count. For metrics that one selects only by name, the bundled dashboards do not count either.
        schema: { type: array, items: { type: string } }
      - name: since
        in: query
        description: Period in which queries count.
        schema: { type: string, default: 30d }
      - name: lookback
        in: query
        description: Series count if they have a sample in this period.
        schema: { type: string, default: 20m }
      - { $ref: "#/components/parameters/selector" }
      - name: "metric[]"
        in: query
        description: Only these metrics.
        schema: { type: array, items: { type: string } }
      - { $ref: "#/components/parameters/limit" }
    get:
      tags: [Cardinality]
      summary: List unused metrics and labels
      x-permission: read
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/UsageReport" } } }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Cardinality]
      summary: List unused metrics and labels
      x-permission: read
      requestBody:
        content:
          application/x-www-form-urlencoded: { schema: { type: object } }
          application/json: { schema: { $ref: "#/components/schemas/UsageRequest" } }
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/UsageReport" } } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/usage/check:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - name: "ignore[]"
        in: query
        description: Selectors whose recorded queries do not count. For metrics that one selects only by name, the bundled dashboards do not count either.
        schema: { type: array, items: { type: string } }
      - name: since
        in: query
        description: Period in which queries count.
        schema: { type: string, default: 30d }
      - name: lookback
        in: query
        description: Series count if they have a sample in this period.
        schema: { type: string, default: 25h }
      - name: rules
        in: query
        description: Drop rules or a limits file, in YAML.
        schema: { type: string }
    post:
      tags: [Cardinality]
      summary: List the readers that drop rules would break
      x-permission: read
      requestBody:
        content:
          application/x-www-form-urlencoded: { schema: { type: object } }
          application/json: { schema: { $ref: "#/components/schemas/UsageRequest" } }
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/UsageCheck" } } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/metric_names_stats:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - name: le
        in: query
        description: Only metrics with at most this many reads.
        schema: { type: integer }
      - name: match_pattern
        in: query
        description: Unanchored regular expression for metric names.
        schema: { type: string }
      - { $ref: "#/components/parameters/limit" }
    get:
      tags: [Cardinality]
      summary: Count the reads of each metric, in VictoriaMetrics' format
      x-permission: read
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/MetricNamesStats" } } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/cardinality/label_names:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/selector" }
      - { $ref: "#/components/parameters/count" }
      - { $ref: "#/components/parameters/limit" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Cardinality]
      summary: Count the values of each label
      x-permission: read
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/LabelNames" } } }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Cardinality]
      summary: Count the values of each label
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/LabelNames" } } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/cardinality/label_values:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - name: "label_names[]"
        in: query
        required: true
        description: Label names.
        schema: { type: array, items: { type: string } }
      - { $ref: "#/components/parameters/selector" }
      - { $ref: "#/components/parameters/count" }
      - { $ref: "#/components/parameters/limit" }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Cardinality]
      summary: Count the series of each label value
      x-permission: read
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/LabelValues" } } }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Cardinality]
      summary: Count the series of each label value
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/LabelValues" } } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/cardinality/active_series:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: selector, in: query, description: A series selector., schema: { type: string }, required: true }
      - { $ref: "#/components/parameters/required_label" }
      - { $ref: "#/components/parameters/extra_filters" }
    get:
      tags: [Cardinality]
      summary: List active series
      x-permission: read
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [data]
                properties:
                  data: { type: array, items: { $ref: "#/components/schemas/Labels" } }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Cardinality]
      summary: List active series
      x-permission: read
      requestBody: { $ref: "#/components/requestBodies/Form" }
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [data]
                properties:
                  data: { type: array, items: { $ref: "#/components/schemas/Labels" } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/sources:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Status]
      summary: List the tenant's query sources and their health
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/tsdb:
    parameters: [{ $ref: "#/components/parameters/tenant" }, { $ref: "#/components/parameters/limit" }]
    get:
      tags: [Cardinality]
      summary: Show cardinality statistics
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/tsdb/blocks:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Cardinality]
      summary: List blocks
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/user_limits:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Cardinality]
      summary: Show the tenant's limits
      x-permission: read
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/Limits" } } }
        default: { $ref: "#/components/responses/Error" }
  /v1/metrics:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - name: Content-Encoding
        in: header
        description: The compression of the body.
        schema: { type: string, enum: [gzip, zstd, identity] }
    post:
      tags: [Ingestion]
      summary: Export OpenTelemetry metrics (OTLP)
      description: "Requires the `gateway` role. The response has the encoding of the request."
      x-permission: write
      requestBody:
        description: "An `ExportMetricsServiceRequest`."
        required: true
        content: { application/x-protobuf: {}, application/json: {} }
      responses:
        "200":
          description: "The data points are stored, except those that `partialSuccess` counts."
          content: { application/x-protobuf: {}, application/json: {} }
        default:
          description: "A `google.rpc.Status`, or text. Retry after 429 and 503."
          content: { application/x-protobuf: {}, application/json: {}, text/plain: {} }
  /api/v1/otlp/v1/metrics: { $ref: "#/paths/~1v1~1metrics" }
  /otlp/v1/metrics: { $ref: "#/paths/~1v1~1metrics" }
  /api/v1/write:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - name: Content-Encoding
        in: header
        description: The compression of the body.
        schema: { type: string, enum: [snappy, zstd] }
    post:
      tags: [Ingestion]
      summary: Remote write 1.0 or 2.0
      description: "Requires the `gateway` role."
      x-permission: write
      requestBody:
        description: "A compressed `WriteRequest`. For 2.0, add `;proto=io.prometheus.write.v2.Request` to the content type."
        required: true
        content: { application/x-protobuf: {} }
      responses:
        "204": { description: The samples are stored. }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/push: { $ref: "#/paths/~1api~1v1~1write" }
  /api/v1/receive: { $ref: "#/paths/~1api~1v1~1write" }
  /prom/remote/write: { $ref: "#/paths/~1api~1v1~1write" }
  /write:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/extra_label" }
      - { $ref: "#/components/parameters/push_timestamp" }
      - name: precision
        in: query
        description: The unit of timestamps. Detected by default.
        schema: { type: string, enum: [ns, "n", us, u, ms, s, m, h] }
    post:
      tags: [Ingestion]
      summary: Write Influx lines
      x-permission: write
      requestBody: { content: { text/plain: {} } }
      responses:
        "204": { description: The samples are stored. }
        default: { $ref: "#/components/responses/Error" }
  /api/v2/write: { $ref: "#/paths/~1write" }
  /influx/write: { $ref: "#/paths/~1write" }
  /influx/api/v2/write: { $ref: "#/paths/~1write" }
  /api/v1/push/influx/write: { $ref: "#/paths/~1write" }
  /api/v1/push/influx/api/v2/write: { $ref: "#/paths/~1write" }
  /ping:
    get:
      tags: [Ingestion]
      summary: Check the connection of an Influx client
      x-permission: any
      responses:
        "204": { description: The gateway is running. }
        default: { $ref: "#/components/responses/Error" }
  /influx/ping: { $ref: "#/paths/~1ping" }
  /api/v1/push/influx/ping: { $ref: "#/paths/~1ping" }
  /health:
    get:
      tags: [Ingestion]
      summary: Answer the health check of an Influx client
      x-permission: any
      responses:
        "200": { description: The gateway is running., content: { application/json: { schema: { type: object } } } }
        default: { $ref: "#/components/responses/Error" }
  /influx/health: { $ref: "#/paths/~1health" }
  /api/v1/push/influx/health: { $ref: "#/paths/~1health" }
  /ready:
    get:
      tags: [Ingestion]
      summary: Answer the readiness check of an Influx client
      x-permission: any
      responses:
        "200": { description: The gateway is running., content: { application/json: { schema: { type: object } } } }
        default: { $ref: "#/components/responses/Error" }
  /influx/ready: { $ref: "#/paths/~1ready" }
  /api/v1/push/influx/ready: { $ref: "#/paths/~1ready" }
  /api/v2/buckets:
    get:
      tags: [Ingestion]
      summary: Find the bucket of an Influx client
      x-permission: any
      responses:
        "200": { description: Every name exists., content: { application/json: { schema: { type: object } } } }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Ingestion]
      summary: Acknowledge an Influx client's new bucket
      x-permission: any
      requestBody: { content: { application/json: {} } }
      responses:
        "201": { description: Nothing has changed., content: { application/json: { schema: { type: object } } } }
        default: { $ref: "#/components/responses/Error" }
  /influx/api/v2/buckets: { $ref: "#/paths/~1api~1v2~1buckets" }
  /api/v1/push/influx/api/v2/buckets: { $ref: "#/paths/~1api~1v2~1buckets" }
  /api/v2/orgs:
    get:
      tags: [Ingestion]
      summary: Find the organization of an Influx client
      x-permission: any
      responses:
        "200": { description: Every name exists., content: { application/json: { schema: { type: object } } } }
        default: { $ref: "#/components/responses/Error" }
  /influx/api/v2/orgs: { $ref: "#/paths/~1api~1v2~1orgs" }
  /api/v1/push/influx/api/v2/orgs: { $ref: "#/paths/~1api~1v2~1orgs" }
  /influx/query:
    parameters: [{ name: q, in: query, description: InfluxQL statements., schema: { type: string } }]
    get:
      tags: [Ingestion]
      summary: Respond to the statements that an Influx client sends before it writes
      x-permission: any
      responses:
        "200": { description: Nothing has changed., content: { application/json: { schema: { type: object } } } }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Ingestion]
      summary: Respond to the statements that an Influx client sends before it writes
      x-permission: any
      requestBody: { content: { application/x-www-form-urlencoded: {} } }
      responses:
        "200": { description: Nothing has changed., content: { application/json: { schema: { type: object } } } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/push/influx/query: { $ref: "#/paths/~1influx~1query" }
  /api/v1/import/prometheus:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/extra_label" }
      - { $ref: "#/components/parameters/push_timestamp" }
    post:
      tags: [Ingestion]
      summary: Push Prometheus text
      x-permission: write
      requestBody: { content: { text/plain: {}, application/openmetrics-text: {}, application/vnd.google.protobuf: {} } }
      responses:
        "204": { description: The samples are stored. }
        default: { $ref: "#/components/responses/Error" }
    put:
      tags: [Ingestion]
      summary: Push Prometheus text
      x-permission: write
      requestBody: { content: { text/plain: {}, application/openmetrics-text: {}, application/vnd.google.protobuf: {} } }
      responses:
        "204": { description: The samples are stored. }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/import/prometheus/metrics/{path}:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/extra_label" }
      - { $ref: "#/components/parameters/push_timestamp" }
      - name: path
        in: path
        required: true
        description: "The grouping key: `job/JOB` and optional `/NAME/VALUE` pairs."
        schema: { type: string }
    post:
      tags: [Ingestion]
      summary: Push as to a Pushgateway
      x-permission: write
      requestBody: { content: { text/plain: {}, application/openmetrics-text: {}, application/vnd.google.protobuf: {} } }
      responses:
        "200": { description: The samples are stored. }
        default: { $ref: "#/components/responses/Error" }
    put:
      tags: [Ingestion]
      summary: Push as to a Pushgateway
      x-permission: write
      requestBody: { content: { text/plain: {}, application/openmetrics-text: {}, application/vnd.google.protobuf: {} } }
      responses:
        "200": { description: The samples are stored. }
        default: { $ref: "#/components/responses/Error" }
    delete:
      tags: [Ingestion]
      summary: Acknowledge the deletion of a group
      x-permission: write
      responses:
        "202": { description: Nothing has changed. }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/ha:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Ingestion]
      summary: List HA pairs and their elected replicas
      x-permission: read
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/HaPairs" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/targets:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/sources" }
      - { $ref: "#/components/parameters/partial" }
      - { $ref: "#/components/parameters/dedup" }
      - name: state
        in: query
        description: Filters by state.
        schema: { type: string, enum: [active, dropped, any] }
      - { name: scrapePool, in: query, description: Filters by scrape job., schema: { type: string } }
    get:
      tags: [Ingestion]
      summary: List scrape targets
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/targets/metadata:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: match_target, in: query, description: A selector for target labels., schema: { type: string } }
      - { name: metric, in: query, description: A metric name., schema: { type: string } }
      - { $ref: "#/components/parameters/limit" }
    get:
      tags: [Ingestion]
      summary: List the metric metadata of targets
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/targets/relabel_steps:
    parameters:
      - { $ref: "#/components/parameters/pool" }
      - name: labels
        in: query
        required: true
        description: "The discovered labels, as a JSON object."
        schema: { type: string }
    get:
      tags: [Ingestion]
      summary: Show the effect of each relabeling rule
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/scrape_pools:
    get:
      tags: [Ingestion]
      summary: List scrape jobs
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/scrape_pools/config:
    parameters: [{ $ref: "#/components/parameters/pool" }]
    get:
      tags: [Ingestion]
      summary: Show the configuration of a scrape job
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/rules:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/sources" }
      - { $ref: "#/components/parameters/partial" }
      - { $ref: "#/components/parameters/dedup" }
      - { name: type, in: query, description: Filters by rule type., schema: { type: string, enum: [alert, record] } }
      - name: "rule_name[]"
        in: query
        description: Filters by rule name.
        schema: { type: array, items: { type: string } }
      - name: "rule_group[]"
        in: query
        description: Filters by group name.
        schema: { type: array, items: { type: string } }
      - name: "file[]"
        in: query
        description: Filters by file or namespace.
        schema: { type: array, items: { type: string } }
      - name: "match[]"
        in: query
        description: Selectors for the configured labels of rules.
        schema: { type: array, items: { type: string } }
      - { name: exclude_alerts, in: query, description: Omits active alerts., schema: { type: boolean } }
      - { name: group_limit, in: query, description: The number of groups per page., schema: { type: integer } }
      - { name: group_next_token, in: query, description: The token from the previous page., schema: { type: string } }
    get:
      tags: [Rules]
      summary: List rule groups with their state
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/alerts:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Rules]
      summary: List pending and firing alerts
      x-permission: read
      parameters:
        - { $ref: "#/components/parameters/sources" }
        - { $ref: "#/components/parameters/partial" }
        - { $ref: "#/components/parameters/dedup" }
        - { name: builtin, in: query, description: "List only the built-in alerts.", schema: { type: boolean } }
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Rules]
      summary: Alertmanager API v1 (removed)
      x-permission: read
      deprecated: true
      responses:
        "410": { description: "Use `/api/v2/alerts`." }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/alertmanagers:
    get:
      tags: [Rules]
      summary: List external Alertmanagers
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /config/v1/rules:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Rules]
      summary: List rule groups by namespace
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Yaml" }
        default: { $ref: "#/components/responses/Error" }
  "/config/v1/rules/{namespace}":
    parameters: [{ $ref: "#/components/parameters/namespace" }, { $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Rules]
      summary: List the rule groups of a namespace
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Yaml" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Rules]
      summary: Create or replace a rule group
      x-permission: rules
      requestBody:
        description: "One group, as in a rule file."
        required: true
        content: { application/yaml: { schema: { type: object } } }
      responses:
        "202": { description: The change is stored. }
        default: { $ref: "#/components/responses/Error" }
    delete:
      tags: [Rules]
      summary: Delete a namespace
      x-permission: rules
      responses:
        "202": { description: The change is stored. }
        default: { $ref: "#/components/responses/Error" }
  "/config/v1/rules/{namespace}/{group}":
    parameters:
      - { $ref: "#/components/parameters/namespace" }
      - { name: group, in: path, required: true, description: The name of the group., schema: { type: string } }
      - { $ref: "#/components/parameters/tenant" }
    get:
      tags: [Rules]
      summary: Show a rule group
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Yaml" }
        default: { $ref: "#/components/responses/Error" }
    delete:
      tags: [Rules]
      summary: Delete a rule group
      x-permission: rules
      responses:
        "202": { description: The change is stored. }
        default: { $ref: "#/components/responses/Error" }
  /api/v2/status:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Alertmanager]
      summary: Show the status and configuration
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Alertmanager" }
        default: { $ref: "#/components/responses/Error" }
  /api/v2/receivers:
    parameters: [{ $ref: "#/components/parameters/tenant" }, { $ref: "#/components/parameters/receivers" }]
    get:
      tags: [Alertmanager]
      summary: List receivers
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Alertmanager" }
        default: { $ref: "#/components/responses/Error" }
  /api/v2/alerts:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Alertmanager]
      summary: List alerts
      x-permission: read
      parameters:
        - { $ref: "#/components/parameters/filter" }
        - { $ref: "#/components/parameters/receiver" }
        - { $ref: "#/components/parameters/receivers" }
        - name: active
          in: query
          description: Includes those that are active.
          schema: { type: boolean, default: true }
        - name: silenced
          in: query
          description: Includes those that are silenced.
          schema: { type: boolean, default: true }
        - name: inhibited
          in: query
          description: Includes those that are inhibited.
          schema: { type: boolean, default: true }
      responses:
        "200": { $ref: "#/components/responses/Alertmanager" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Alertmanager]
      summary: Create or update alerts
      x-permission: rules
      requestBody:
        required: true
        content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/PostedAlert" } } } }
      responses:
        "200": { description: The alerts are accepted. }
        default: { $ref: "#/components/responses/Error" }
  /api/v2/alerts/groups:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/filter" }
      - { $ref: "#/components/parameters/receiver" }
      - { $ref: "#/components/parameters/receivers" }
      - name: active
        in: query
        description: Includes those that are active.
        schema: { type: boolean, default: true }
      - name: silenced
        in: query
        description: Includes those that are silenced.
        schema: { type: boolean, default: true }
      - name: inhibited
        in: query
        description: Includes those that are inhibited.
        schema: { type: boolean, default: true }
      - name: muted
        in: query
        description: Includes those that are muted.
        schema: { type: boolean, default: true }
    get:
      tags: [Alertmanager]
      summary: List alert groups
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Alertmanager" }
        default: { $ref: "#/components/responses/Error" }
  /api/v2/silences:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Alertmanager]
      summary: List silences
      x-permission: read
      parameters:
        - { $ref: "#/components/parameters/filter" }
        - name: active
          in: query
          description: Includes those that are active.
          schema: { type: boolean, default: true }
        - name: pending
          in: query
          description: Includes those that are pending.
          schema: { type: boolean, default: true }
        - name: expired
          in: query
          description: Includes those that are expired.
          schema: { type: boolean, default: true }
      responses:
        "200": { $ref: "#/components/responses/Alertmanager" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Alertmanager]
      summary: Create or update a silence
      x-permission: rules
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/PostedSilence" } } }
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [silenceID]
                properties:
                  silenceID: { type: string }
        default: { $ref: "#/components/responses/Error" }
  "/api/v2/silence/{id}": { $ref: "#/components/pathItems/Silence" }
  /alertmanager/api/v2/status: { $ref: "#/paths/~1api~1v2~1status" }
  /alertmanager/api/v2/receivers: { $ref: "#/paths/~1api~1v2~1receivers" }
  /alertmanager/api/v2/alerts: { $ref: "#/paths/~1api~1v2~1alerts" }
  /alertmanager/api/v2/alerts/groups: { $ref: "#/paths/~1api~1v2~1alerts~1groups" }
  /alertmanager/api/v2/silences: { $ref: "#/paths/~1api~1v2~1silences" }
  "/alertmanager/api/v2/silence/{id}": { $ref: "#/components/pathItems/Silence" }
  /alerting/api/v2/status: { $ref: "#/paths/~1api~1v2~1status" }
  /alerting/api/v2/receivers: { $ref: "#/paths/~1api~1v2~1receivers" }
  /alerting/api/v2/alerts: { $ref: "#/paths/~1api~1v2~1alerts" }
  /alerting/api/v2/alerts/groups: { $ref: "#/paths/~1api~1v2~1alerts~1groups" }
  /alerting/api/v2/silences: { $ref: "#/paths/~1api~1v2~1silences" }
  "/alerting/api/v2/silence/{id}": { $ref: "#/components/pathItems/Silence" }
  /alerting/alertmanager/api/v2/status: { $ref: "#/paths/~1api~1v2~1status" }
  /alerting/alertmanager/api/v2/receivers: { $ref: "#/paths/~1api~1v2~1receivers" }
  /alerting/alertmanager/api/v2/alerts: { $ref: "#/paths/~1api~1v2~1alerts" }
  /alerting/alertmanager/api/v2/alerts/groups: { $ref: "#/paths/~1api~1v2~1alerts~1groups" }
  /alerting/alertmanager/api/v2/silences: { $ref: "#/paths/~1api~1v2~1silences" }
  "/alerting/alertmanager/api/v2/silence/{id}": { $ref: "#/components/pathItems/Silence" }
  /alerting/grafana/alertmanager/api/v2/status: { $ref: "#/paths/~1api~1v2~1status" }
  /alerting/grafana/alertmanager/api/v2/receivers: { $ref: "#/paths/~1api~1v2~1receivers" }
  /alerting/grafana/alertmanager/api/v2/alerts: { $ref: "#/paths/~1api~1v2~1alerts" }
  /alerting/grafana/alertmanager/api/v2/alerts/groups: { $ref: "#/paths/~1api~1v2~1alerts~1groups" }
  /alerting/grafana/alertmanager/api/v2/silences: { $ref: "#/paths/~1api~1v2~1silences" }
  "/alerting/grafana/alertmanager/api/v2/silence/{id}": { $ref: "#/components/pathItems/Silence" }
  /alerting/grafana/api/v1/alerts: { $ref: "#/paths/~1alerting~1api~1v1~1alerts" }
  /alerting/api/v1/alerts:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Alertmanager]
      summary: Show the tenant's Alertmanager configuration
      description: |
        If the tenant has none, the response is 404. Under `/alerting/grafana`, and for Grafana's user agent, it is the
        default configuration.
      x-permission: rules
      responses:
        "200": { $ref: "#/components/responses/Yaml" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Alertmanager]
      summary: Replace the tenant's Alertmanager configuration
      x-permission: rules
      requestBody:
        required: true
        content:
          application/yaml:
            schema:
              type: object
              required: [alertmanager_config]
              properties:
                alertmanager_config: { type: string, description: "The contents of `alertmanager.yml`." }
                template_files: { type: object, description: "The contents of template files, by name." }
      responses:
        "201": { description: The change is stored. }
        default: { $ref: "#/components/responses/Error" }
    delete:
      tags: [Alertmanager]
      summary: Delete the tenant's Alertmanager configuration
      x-permission: rules
      responses:
        "200": { description: The change is stored. }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/cluster:
    get:
      tags: [Cluster]
      summary: "List nodes, partitions and replicas"
      x-permission: cluster
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/Cluster" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/ingester:
    get:
      tags: [Cluster]
      summary: List the replicas on this node
      description: "Requires the `ingester` role."
      x-permission: cluster
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/Ingester" } } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/retention:
    get:
      tags: [Cluster]
      summary: Show the retention
      description: >-
        Returns `retention` and `pending`, which is null or has `retention`, `due` (null until it is confirmed) and, with an
        archive, `bytes`. Requires the `ingester` role.
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/cluster/apply-retention:
    post:
      tags: [Cluster]
      summary: Apply a pending shorter retention now
      description: "Deletes data. Returns the new `retention`, or 400 if none is pending. Requires the `ingester` role."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/tasks:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Cluster]
      summary: List long-running operations
      x-permission: cluster
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { type: array, items: { $ref: "#/components/schemas/Task" } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/archive:
    get:
      tags: [Cluster]
      summary: Show the location and state of the archive
      x-permission: cluster
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/Archive" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/archive/timeline:
    parameters: [{ $ref: "#/components/parameters/tenant" }]
    get:
      tags: [Cluster]
      summary: List the archived days of each tier
      x-permission: read
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/Timeline" }
        default: { $ref: "#/components/responses/Error" }
  "/api/v1/cluster/{order}":
    parameters:
      - name: order
        in: path
        required: true
        description: "The command, as in `varve cluster`."
        schema:
          type: string
          enum: [drain, resume, forget, move, transfer-leader, set-replication, split, unsplit, enable, end-drill]
      - name: node
        in: query
        description: "Required for `drain`, `resume` and `forget`."
        schema: { type: integer }
      - name: permanently_stopped
        in: query
        description: "For `forget`: confirms that `nodes` will never run again, and recovers partitions without them. Data can be lost."
        schema: { type: boolean }
      - name: nodes
        in: query
        description: "Comma-separated node IDs. Required instead of `node` with `permanently_stopped`."
        schema: { type: string }
      - name: partition
        in: query
        description: "Required for `move`, `transfer-leader`, `split` and `unsplit`."
        schema: { type: integer }
      - { name: from, in: query, description: "The source node. Required for `move`.", schema: { type: integer } }
      - name: to
        in: query
        description: "The destination node. Required for `move` and `transfer-leader`."
        schema: { type: integer }
      - name: replicas
        in: query
        description: "The replication factor. Required for `set-replication`."
        schema: { type: integer }
      - name: feature
        in: query
        description: "Required for `enable`."
        schema: { type: string, enum: [scraping, rules, forwarding, scaling] }
    post:
      tags: [Cluster]
      summary: Change the cluster
      description: "Requires the `ingester` role."
      x-permission: admin
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/Change" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/cluster/compare:
    post:
      tags: [Cluster]
      summary: Compare the replicas of the partitions that this node leads
      description: "Requires the `ingester` role."
      x-permission: admin
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { type: array, items: { $ref: "#/components/schemas/Comparison" } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/cluster/move-archive:
    parameters:
      - { name: url, in: query, description: The destination. Omit it to cancel a move., schema: { type: string } }
    post:
      tags: [Cluster]
      summary: Move the archive
      description: "Requires the `ingester` role. Without logins, also `--web.enable-admin-api` or a client on localhost that uses no proxy."
      x-permission: admin
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/Change" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/cluster/release-archive:
    post:
      tags: [Cluster]
      summary: Let samples expire that a paused local archive lacks
      description: "Requires the `ingester` role."
      x-permission: admin
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/Change" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/admin/imports:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: newest, in: query, description: The newest day of the source., schema: { type: string, format: date } }
    get:
      tags: [Cluster]
      summary: Show what an import needs for its plan
      description: >-
        Returns the oldest day that each tier keeps (`firstDays`), the finest tier of each day (`stored`), and the ids that are
        `imported` or `waiting`. After a purge, it adds the `deleted` time ranges, and the ids that were `rejected` on their days.
        All import routes require `--web.enable-admin-api`.
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  "/api/v1/admin/imports/{day}/{id}":
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: day, in: path, required: true, description: The day in UTC., schema: { type: string, format: date } }
      - { name: id, in: path, required: true, description: Identifies the source., schema: { type: string, pattern: "^[0-9a-f]{32}$" } }
    get:
      tags: [Cluster]
      summary: Show the state of an imported day
      description: "Returns `state` (`unknown`, `waiting`, `merged`, `queryable` or `failed`), `merge`, `counts` and `error`."
      parameters:
        - { name: wait, in: query, description: Waits up to 5 seconds for this state., schema: { type: string, enum: [merged, queryable] } }
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    put:
      tags: [Cluster]
      summary: Queue an imported day whose files are uploaded
      description: Takes the manifest, and returns the state. Returns 429 if 8 days of the tenant are still waiting after 5 seconds.
      requestBody: { required: true, content: { application/json: { schema: { type: object } } } }
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  "/api/v1/admin/imports/{day}/{id}/{file}":
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: day, in: path, required: true, description: The day in UTC., schema: { type: string, format: date } }
      - { name: id, in: path, required: true, description: Identifies the source., schema: { type: string, pattern: "^[0-9a-f]{32}$" } }
      - { name: file, in: path, required: true, description: The name in the manifest., schema: { type: string } }
    put:
      tags: [Cluster]
      summary: Upload a file of an imported day
      requestBody: { required: true, content: { application/octet-stream: {} } }
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/admin/tsdb/delete_series:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { $ref: "#/components/parameters/match" }
      - { $ref: "#/components/parameters/start" }
      - { $ref: "#/components/parameters/end" }
      - { name: dry_run, in: query, description: Returns a preview and changes nothing., schema: { type: boolean } }
      - { name: widen, in: query, description: Extends the range to whole downsampled windows where needed., schema: { type: boolean } }
    post:
      tags: [Cluster]
      summary: Delete samples
      description: "Hides them at once, and purges them after the grace period. `Location` names the receipt. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        "204": { description: Success. }
        default: { $ref: "#/components/responses/Error" }
    put:
      tags: [Cluster]
      summary: Delete samples
      description: "Hides them at once, and purges them after the grace period. `Location` names the receipt. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        "204": { description: Success. }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/admin/tsdb/clean_tombstones:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
    post:
      tags: [Cluster]
      summary: Start the purge of all hidden deletes
      description: "They can no longer be undone. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "204": { description: Success. }
        default: { $ref: "#/components/responses/Error" }
    put:
      tags: [Cluster]
      summary: Start the purge of all hidden deletes
      description: "They can no longer be undone. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "204": { description: Success. }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/admin/tsdb/delete_tenant:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: tenant, in: query, required: true, description: Repeats the tenant as a confirmation., schema: { type: string } }
      - { $ref: "#/components/parameters/start" }
      - { $ref: "#/components/parameters/end" }
      - { name: widen, in: query, description: Extends the range to whole downsampled windows where needed., schema: { type: boolean } }
      - { name: dry_run, in: query, description: Returns a preview and changes nothing., schema: { type: boolean } }
    post:
      tags: [Cluster]
      summary: Delete all samples of a tenant
      description: "Without `start` and `end`, all its writes are rejected until the delete has ended. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        "204": { description: Success. }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/admin/tsdb/deletes:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
    get:
      tags: [Cluster]
      summary: List the receipts of deletes
      description: "Oldest first. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  "/api/v1/admin/tsdb/deletes/{id}":
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: id, in: path, required: true, description: The id of a delete., schema: { type: integer } }
    get:
      tags: [Cluster]
      summary: Show the receipt of a delete
      description: "`state` is `hidden`, `undone`, `purging`, `ended` or `erased`. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    delete:
      tags: [Cluster]
      summary: Undo a delete
      description: "Returns 409 once the purge has started. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "204": { description: Success. }
        default: { $ref: "#/components/responses/Error" }
  "/api/v1/admin/tsdb/deletes/{id}/purge":
    parameters:
      - { $ref: "#/components/parameters/tenant" }
      - { name: id, in: path, required: true, description: The id of a delete., schema: { type: integer } }
    post:
      tags: [Cluster]
      summary: Start the purge of a delete
      description: "Returns 409 after an undo. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "204": { description: Success. }
        default: { $ref: "#/components/responses/Error" }
  /compactor/delete_tenant:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
    post:
      tags: [Cluster]
      summary: Delete all samples of a tenant (Mimir)
      description: "`X-Scope-OrgID` must name the tenant. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "200": { description: Success. }
        default: { $ref: "#/components/responses/Error" }
  /compactor/delete_tenant_status:
    parameters:
      - { $ref: "#/components/parameters/tenant" }
    get:
      tags: [Cluster]
      summary: Show whether a tenant is purged (Mimir)
      description: "Returns `tenant_id` and `blocks_deleted`. Requires the `querier` role and `--web.enable-admin-api`."
      x-permission: admin
      responses:
        "200": { description: Success., content: { application/json: {} } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/admin/tsdb/snapshot:
    parameters:
      - { name: skip_head, in: query, description: "Leave out what is not archived yet.", schema: { type: boolean } }
    post:
      tags: [Cluster]
      summary: Take a snapshot
      description: "Requires the `ingester` role, `--web.enable-admin-api`, and also the permission `read` for all tenants."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    put:
      tags: [Cluster]
      summary: Take a snapshot
      description: "Requires the `ingester` role, `--web.enable-admin-api`, and also the permission `read` for all tenants."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/admin/backups/{id}:
    parameters:
      - { name: id, in: path, required: true, description: "A UUID that `varve backup` chooses.", schema: { type: string } }
    post:
      tags: [Cluster]
      summary: Start the recovery copies of a backup, or wait for them
      description: "Requires the `ingester` role, `--web.enable-admin-api`, and also the permission `read` for all tenants."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
    delete:
      tags: [Cluster]
      summary: Delete the temporary files of a backup
      description: "Requires the `ingester` role, `--web.enable-admin-api`, and also the permission `read` for all tenants."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/admin/backups/{id}/list:
    parameters:
      - { name: id, in: path, required: true, description: "A UUID that `varve backup` chooses.", schema: { type: string } }
      - { name: node, in: query, description: "Read the temporary directory of this node instead of the archive.", schema: { type: integer } }
      - { name: prefix, in: query, description: "The directory.", schema: { type: string } }
      - { name: after, in: query, description: "Only names after this one.", schema: { type: string } }
      - { name: flat, in: query, description: "List subdirectories instead of their objects.", schema: { type: boolean } }
    get:
      tags: [Cluster]
      summary: List objects for a backup
      description: "Requires the `ingester` role, `--web.enable-admin-api`, and also the permission `read` for all tenants."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/admin/backups/{id}/object:
    parameters:
      - { name: id, in: path, required: true, description: "A UUID that `varve backup` chooses.", schema: { type: string } }
      - { name: node, in: query, description: "Read the temporary directory of this node instead of the archive.", schema: { type: integer } }
      - { name: path, in: query, description: "The name of the object.", schema: { type: string } }
      - { name: start, in: query, description: "The first byte.", schema: { type: integer } }
      - { name: end, in: query, description: "The end of the range, exclusive.", schema: { type: integer } }
    get:
      tags: [Cluster]
      summary: Read an object for a backup
      description: "Requires the `ingester` role, `--web.enable-admin-api`, and also the permission `read` for all tenants."
      x-permission: admin
      responses:
        "200": { description: At most 8 MiB of the range., content: { application/octet-stream: {} } }
        "204": { description: There is no such object. }
        default: { $ref: "#/components/responses/Error" }
  /-/healthy:
    get:
      tags: [Node]
      summary: Liveness probe
      x-permission: none
      security: []
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
  /-/ready:
    get:
      tags: [Node]
      summary: Readiness probe
      description: Returns 503 with the reason while the node is not ready. If a 200 response reports a problem, it has the header `X-Varve-Warning`.
      x-permission: none
      security: []
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
  /-/reload:
    post:
      tags: [Node]
      summary: Reload the configuration
      description: "Requires `--web.enable-lifecycle`."
      x-permission: admin
      responses:
        "200": { description: The configuration is reloaded. }
        default: { $ref: "#/components/responses/Error" }
    put:
      tags: [Node]
      summary: Reload the configuration
      description: "Requires `--web.enable-lifecycle`."
      x-permission: admin
      responses:
        "200": { description: The configuration is reloaded. }
        default: { $ref: "#/components/responses/Error" }
  /-/quit:
    post:
      tags: [Node]
      summary: Shut down gracefully
      description: "Requires `--web.enable-lifecycle`."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
    put:
      tags: [Node]
      summary: Shut down gracefully
      description: "Requires `--web.enable-lifecycle`."
      x-permission: admin
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
  /-/log-level:
    get:
      tags: [Node]
      summary: Show the log level
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Node]
      summary: Change the log level
      description: "Requires `--web.enable-lifecycle`."
      x-permission: admin
      parameters:
        - name: level
          in: query
          required: true
          description: "A level, or levels per component, such as `info,ingester=debug`."
          schema: { type: string }
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
    put:
      tags: [Node]
      summary: Change the log level
      description: "Requires `--web.enable-lifecycle`."
      x-permission: admin
      parameters:
        - name: level
          in: query
          required: true
          description: "A level, or levels per component, such as `info,ingester=debug`."
          schema: { type: string }
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
  /metrics:
    get:
      tags: [Node]
      summary: Return the node's own metrics
      x-permission: cluster
      responses:
        "200": { description: Success., content: { text/plain: {}, application/openmetrics-text: {} } }
        default: { $ref: "#/components/responses/Error" }
  /version:
    get:
      tags: [Node]
      summary: Show the version
      x-permission: any
      responses:
        "200":
          description: Success.
          content: { application/json: { schema: { $ref: "#/components/schemas/Build" } } }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/buildinfo:
    get:
      tags: [Node]
      summary: Show the version
      x-permission: any
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  data: { $ref: "#/components/schemas/Build" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/flags:
    get:
      tags: [Node]
      summary: Show the flags
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/config:
    get:
      tags: [Node]
      summary: "Show the configuration, without secrets"
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/runtimeinfo:
    get:
      tags: [Node]
      summary: Show runtime information
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/kubernetes:
    get:
      tags: [Node]
      summary: Show the state of the Prometheus Operator's objects
      x-permission: read
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/status/walreplay:
    get:
      tags: [Node]
      summary: Show the progress of the log replay
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/notifications:
    get:
      tags: [Node]
      summary: List notifications about the node
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /debug/pprof/:
    get:
      tags: [Profiling]
      summary: List profiles
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
  /debug/pprof/profile:
    parameters:
      - name: seconds
        in: query
        description: The duration.
        schema: { type: integer, minimum: 1, maximum: 300, default: 30 }
    get:
      tags: [Profiling]
      summary: Record a CPU profile
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Profile" }
        default: { $ref: "#/components/responses/Error" }
  /debug/pprof/heap:
    parameters: [{ $ref: "#/components/parameters/debug" }]
    get:
      tags: [Profiling]
      summary: Show memory usage
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Profile" }
        default: { $ref: "#/components/responses/Error" }
  /debug/pprof/goroutine:
    parameters: [{ $ref: "#/components/parameters/debug" }]
    get:
      tags: [Profiling]
      summary: Count running tasks by name
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Profile" }
        default: { $ref: "#/components/responses/Error" }
  /debug/pprof/threadcreate:
    parameters: [{ $ref: "#/components/parameters/debug" }]
    get:
      tags: [Profiling]
      summary: Count threads by name
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Profile" }
        default: { $ref: "#/components/responses/Error" }
  /debug/pprof/block:
    parameters: [{ $ref: "#/components/parameters/debug" }]
    get:
      tags: [Profiling]
      summary: "Return an empty profile, for Go's tools"
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Profile" }
        default: { $ref: "#/components/responses/Error" }
  /debug/pprof/mutex: { $ref: "#/paths/~1debug~1pprof~1block" }
  /debug/pprof/cmdline:
    get:
      tags: [Profiling]
      summary: Show the command line
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
  /debug/pprof/symbol:
    get:
      tags: [Profiling]
      summary: "Return no symbols, because profiles include them"
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Profiling]
      summary: "Return no symbols, because profiles include them"
      x-permission: cluster
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
  /debug/pprof/trace:
    get:
      tags: [Profiling]
      summary: Execution trace (not supported)
      x-permission: cluster
      responses:
        "404": { description: Only Go programs have one., content: { text/plain: {} } }
        default: { $ref: "#/components/responses/Error" }
  /:
    get:
      tags: [Web UI]
      summary: List the main endpoints
      description: "Redirects browsers to `/query`."
      x-permission: any
      responses:
        "200": { $ref: "#/components/responses/Text" }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/openapi.yaml:
    get:
      tags: [Web UI]
      summary: Return this description
      x-permission: any
      responses:
        "200": { $ref: "#/components/responses/Yaml" }
        default: { $ref: "#/components/responses/Error" }
  /docs:
    get:
      tags: [Web UI]
      summary: Redirect to the manual
      x-permission: any
      responses:
        "307": { description: "Redirects to `/docs/`." }
        default: { $ref: "#/components/responses/Error" }
  /docs/:
    get:
      tags: [Web UI]
      summary: Show the contents of the manual, or search it
      x-permission: any
      parameters:
        - name: search
          in: query
          description: Lists the sections that contain all of these words.
          schema: { type: string }
      responses:
        "200": { description: Success., content: { text/html: {} } }
        default: { $ref: "#/components/responses/Error" }
  "/docs/{path}":
    parameters:
      - name: path
        in: path
        required: true
        description: "May contain slashes, as in `operations/runbooks.md`."
        schema: { type: string }
    get:
      tags: [Web UI]
      summary: Show a page or an image of the manual
      x-permission: any
      responses:
        "200": { description: Success., content: { "*/*": {} } }
        default: { $ref: "#/components/responses/Error" }
  /query:
    get:
      tags: [Web UI]
      description: "With the parameter `q`, the same as `/influx/query`."
      summary: Show a page of the web UI
      x-permission: any
      responses:
        "200": { description: Success., content: { text/html: {} } }
        default: { $ref: "#/components/responses/Error" }
    post:
      tags: [Web UI]
      summary: Respond to the statements that an Influx client sends before it writes
      x-permission: any
      requestBody: { content: { application/x-www-form-urlencoded: {} } }
      responses:
        "200": { description: Nothing has changed. }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/dashboards:
    get:
      tags: [Web UI]
      summary: List the dashboards
      description: "The bundled dashboards and those in `--web.dashboards.path`, for all tenants."
      x-permission: any
      responses:
        "200":
          description: Success. Each file that cannot be read, or that repeats the UID of another file, has a warning.
          content:
            application/json:
              schema:
                type: object
                required: [status, data]
                properties:
                  status: { const: success }
                  warnings: { type: array, items: { type: string } }
                  data:
                    type: array
                    items:
                      type: object
                      required: [uid, title, description, tags, file, bundled]
                      properties:
                        uid: { type: string }
                        title: { type: string }
                        description: { type: string }
                        tags: { type: array, items: { type: string } }
                        file: { type: string, description: The path below the directory. }
                        bundled: { type: boolean }
        default: { $ref: "#/components/responses/Error" }
  /api/v1/dashboards/{uid}:
    parameters:
      - { $ref: "#/components/parameters/dashboard_uid" }
    get:
      tags: [Web UI]
      summary: Get a dashboard in Grafana's JSON model
      x-permission: any
      responses:
        "200": { $ref: "#/components/responses/Success" }
        default: { $ref: "#/components/responses/Error" }
  /dashboards: { $ref: "#/components/pathItems/Page" }
  /graph: { $ref: "#/components/pathItems/Page" }
  /explore: { $ref: "#/components/pathItems/Page" }
  /cardinality: { $ref: "#/components/pathItems/Page" }
  /queries: { $ref: "#/components/pathItems/Page" }
  /alerts: { $ref: "#/components/pathItems/Page" }
  /silences: { $ref: "#/components/pathItems/Page" }
  /rules: { $ref: "#/components/pathItems/Page" }
  /targets: { $ref: "#/components/pathItems/Page" }
  /kubernetes: { $ref: "#/components/pathItems/Page" }
  /cluster: { $ref: "#/components/pathItems/Page" }
  /sources: { $ref: "#/components/pathItems/Page" }
  /archive: { $ref: "#/components/pathItems/Page" }
  /status: { $ref: "#/components/pathItems/Page" }
  /config: { $ref: "#/components/pathItems/PrometheusPage" }
  /flags: { $ref: "#/components/pathItems/PrometheusPage" }
  /tsdb-status: { $ref: "#/components/pathItems/PrometheusPage" }
  /service-discovery: { $ref: "#/components/pathItems/PrometheusPage" }
  /d/{uid}: { $ref: "#/components/pathItems/GrafanaPage" }
  /d/{uid}/: { $ref: "#/components/pathItems/GrafanaPage" }
  /d/{uid}/{title}:
    parameters:
      - { $ref: "#/components/parameters/dashboard_uid" }
      - name: title
        in: path
        required: true
        description: Ignored.
        schema: { type: string }
    get:
      tags: [Web UI]
      summary: Redirect from a dashboard's URL in Grafana
      x-permission: any
      responses:
        "307": { description: "Redirects to `/dashboards`, with the same parameters." }
        default: { $ref: "#/components/responses/Error" }
  /assets/app.js: { $ref: "#/components/pathItems/Asset" }
  /assets/shared.js: { $ref: "#/components/pathItems/Asset" }
  /assets/dashboards.js: { $ref: "#/components/pathItems/Asset" }
  /assets/explore.js: { $ref: "#/components/pathItems/Asset" }
  /assets/editor.js: { $ref: "#/components/pathItems/Asset" }
  /assets/plot.js: { $ref: "#/components/pathItems/Asset" }
  /assets/app.css: { $ref: "#/components/pathItems/Asset" }
  /assets/icon.svg: { $ref: "#/components/pathItems/Asset" }
  /assets/licenses.txt: { $ref: "#/components/pathItems/Asset" }
  /assets/notices.txt: { $ref: "#/components/pathItems/Asset" }
components:
  securitySchemes:
    basic: { type: http, scheme: basic }
    bearer: { type: http, scheme: bearer }
    certificate: { type: mutualTLS }
  pathItems:
    Silence:
      parameters:
        - name: id
          in: path
          required: true
          description: The ID of the silence.
          schema: { type: string, format: uuid }
        - { $ref: "#/components/parameters/tenant" }
      get:
        tags: [Alertmanager]
        summary: Show a silence
        x-permission: read
        responses:
          "200": { $ref: "#/components/responses/Alertmanager" }
          default: { $ref: "#/components/responses/Error" }
      delete:
        tags: [Alertmanager]
        summary: Expire a silence
        x-permission: rules
        responses:
          "200": { description: The silence has expired. }
          default: { $ref: "#/components/responses/Error" }
    Page:
      get:
        tags: [Web UI]
        summary: Show a page of the web UI
        x-permission: any
        responses:
          "200": { description: Success., content: { text/html: {} } }
          default: { $ref: "#/components/responses/Error" }
    PrometheusPage:
      get:
        tags: [Web UI]
        summary: Redirect from a page of Prometheus
        x-permission: any
        responses:
          "307": { description: Redirects to the matching page of the web UI. }
          default: { $ref: "#/components/responses/Error" }
    GrafanaPage:
      parameters:
        - { $ref: "#/components/parameters/dashboard_uid" }
      get:
        tags: [Web UI]
        summary: Redirect from a dashboard's URL in Grafana
        x-permission: any
        responses:
          "307": { description: "Redirects to `/dashboards`, with the same parameters." }
          default: { $ref: "#/components/responses/Error" }
    Asset:
      get:
        tags: [Web UI]
        summary: Return a static file of the web UI
        x-permission: any
        responses:
          "200": { description: Success., content: { "*/*": {} } }
          default: { $ref: "#/components/responses/Error" }
  parameters:
    dashboard_uid:
      name: uid
      in: path
      required: true
      description: The `uid` in the list of dashboards.
      schema: { type: string }
    tenant:
      name: X-Scope-OrgID
      in: header
      description: "The tenant, with `--tenancy.enabled`. Queries accept several, separated by `|`."
      schema: { type: string }
    extra_label:
      name: extra_label
      in: query
      description: "`NAME=VALUE`, a label for all series."
      schema: { type: array, items: { type: string } }
    required_label:
      name: extra_label
      in: query
      description: "`NAME=VALUE`. Only series with all of these labels are read."
      schema: { type: array, items: { type: string } }
    extra_filters:
      name: "extra_filters[]"
      in: query
      description: "Only series that match any of these selectors are read."
      schema: { type: array, maxItems: 64, items: { type: string } }
    push_timestamp:
      name: timestamp
      in: query
      description: The time of samples without a timestamp, in Unix milliseconds. Defaults to now.
      schema: { type: integer }
    query: { name: query, in: query, required: true, description: A PromQL expression., schema: { type: string } }
    time:
      name: time
      in: query
      description: "The evaluation time: RFC 3339 or Unix seconds. Defaults to now."
      schema: { type: string }
    start:
      name: start
      in: query
      description: "The start of the range: RFC 3339 or Unix seconds."
      schema: { type: string }
    end:
      name: end
      in: query
      description: "The end of the range: RFC 3339 or Unix seconds."
      schema: { type: string }
    limit: { name: limit, in: query, description: The maximum number of results., schema: { type: integer } }
    timeout:
      name: timeout
      in: query
      description: "The evaluation timeout, as a duration or in seconds."
      schema: { type: string }
    lookback: { name: lookback_delta, in: query, description: Overrides the lookback period., schema: { type: string } }
    stats:
      name: stats
      in: query
      description: "Adds query statistics. `all` includes samples per step."
      schema: { type: string }
    trace:
      name: trace
      in: query
      description: Adds a trace of the execution.
      schema: { type: string, enum: ["1"] }
    nocache: { name: nocache, in: query, description: Bypasses the result cache., schema: { type: boolean } }
    consistency:
      name: read_consistency
      in: query
      description: "Defaults to the `X-Read-Consistency` header, or `strong`."
      schema: { type: string, enum: [strong, lease, stale] }
    sources:
      name: sources
      in: query
      description: "`all` adds the entries of the query sources. Only then do `partial_response` and `dedup` apply."
      schema: { type: string, enum: [local, all] }
    partial:
      name: partial_response
      in: query
      description: "Skips unavailable partitions and sources, and lists them in `warnings`."
      schema: { type: boolean }
    dedup:
      name: dedup
      in: query
      description: "Merges series that differ only in a replica label. Defaults to `true`."
      schema: { type: boolean }
    replicaLabels:
      name: "replicaLabels[]"
      in: query
      description: "Replaces the configured replica labels."
      schema: { type: array, maxItems: 16, items: { type: string } }
    storeMatch:
      name: "storeMatch[]"
      in: query
      description: "Reads only the endpoints of sources whose `__address__` matches one of these selectors."
      schema: { type: array, maxItems: 100, items: { type: string } }
    resolution:
      name: max_source_resolution
      in: query
      description: "The coarsest downsampled data to read: a duration, or `auto`."
      schema: { type: string }
    mode:
      name: resolution_mode
      in: query
      description: "Controls the use of downsampled data. Defaults to `exact`."
      schema: { type: string, enum: [exact, fast, strict] }
    match:
      name: "match[]"
      in: query
      description: Series selectors.
      schema: { type: array, items: { type: string } }
    selector: { name: selector, in: query, description: A series selector., schema: { type: string } }
    count:
      name: count_method
      in: query
      description: "`active` counts only series with a sample in the last 20 minutes."
      schema: { type: string, enum: [inmemory, active] }
    pool:
      name: scrapePool
      in: query
      required: true
      description: The name of a scrape job.
      schema: { type: string }
    filter:
      name: filter
      in: query
      description: "Label matchers, such as `severity=\"critical\"`."
      schema: { type: array, items: { type: string } }
    receiver:
      name: receiver
      in: query
      description: A regular expression for receiver names.
      schema: { type: string }
    receivers:
      name: receiver_matchers
      in: query
      description: Matchers for the labels of receivers.
      schema: { type: array, items: { type: string } }
    namespace:
      name: namespace
      in: path
      required: true
      description: The namespace of rule groups.
      schema: { type: string }
    debug: { name: debug, in: query, description: "1 returns text instead of a profile.", schema: { type: integer } }
  requestBodies:
    Form:
      description: The query parameters can be sent as a form instead.
      content: { application/x-www-form-urlencoded: { schema: { type: object } } }
  responses:
    SqlResult:
      description: The rows. An error after the first MiB invalidates the body and aborts the response.
      headers:
        X-Varve-Warning: { description: A warning. Can be repeated., schema: { type: string } }
        X-Varve-Info: { description: An info. Can be repeated., schema: { type: string } }
      content:
        application/json:
          schema:
            type: object
            required: [status, data]
            properties:
              status: { const: success }
              data:
                type: object
                required: [columns, rows]
                properties:
                  columns:
                    type: array
                    items:
                      type: object
                      required: [name, type]
                      properties:
                        name: { type: string }
                        type: { enum: [text, boolean, bigint, double, decimal, timestamp, date, time, interval] }
                  rows: { type: array, items: { type: array } }
              warnings: { type: array, items: { type: string } }
              infos: { type: array, items: { type: string } }
        text/csv: {}
        application/vnd.apache.arrow.stream: {}
        application/vnd.apache.parquet: {}
    Success:
      description: Success.
      content: { application/json: { schema: { $ref: "#/components/schemas/Success" } } }
    Text: { description: Success., content: { text/plain: {} } }
    Yaml: { description: Success., content: { application/yaml: {} } }
    Alertmanager:
      description: "Success, as in the Alertmanager API v2."
      content: { application/json: { schema: { type: [object, array] } } }
    Profile:
      description: "A profile in pprof format, or text."
      content: { application/octet-stream: {}, text/plain: {} }
    Error:
      description: "An error. The Prometheus API uses the `Error` schema; other routes return text, or the error format of Alertmanager."
      headers:
        x-varve-request-id: { description: "The `request_id` in the logs.", schema: { type: string } }
        x-varve-error: { description: "The error ID, explained at `/docs/errors.md`.", schema: { type: string } }
      content:
        application/json:
          schema: { anyOf: [{ $ref: "#/components/schemas/Error" }, { type: object }, { type: string }] }
        text/plain: {}
  schemas:
    Success:
      type: object
      required: [status, data]
      properties:
        status: { const: success }
        data: { description: "The result, as in the Prometheus HTTP API." }
        warnings: { type: array, items: { type: string } }
        infos: { type: array, items: { type: string } }
      additionalProperties: true
    Error:
      type: object
      required: [status, errorType, error]
      properties:
        status: { const: error }
        errorType: { type: string }
        error: { type: string }
    Labels: { type: object, additionalProperties: { type: string } }
    Build:
      type: object
      required: [version, revision, branch, buildUser, buildDate, goVersion, application, applicationVersion]
      properties:
        version: { type: string, description: The version of the Prometheus API that Varve implements. }
        revision: { type: string }
        branch: { type: string }
        buildUser: { type: string }
        buildDate: { type: string }
        goVersion: { type: string }
        application: { type: string }
        applicationVersion: { type: string, description: The version of Varve. }
        features:
          type: object
          description: "As in Mimir. Only in `buildinfo`, and only on a process with the `ruler` role."
          properties:
            ruler_config_api: { type: string, const: "true" }
    Cluster:
      type: object
      required: [cluster, node, level, replication_factor, nodes, partitions]
      properties:
        cluster: { type: string, description: The cluster ID. }
        node: { type: integer, description: The node that responded. }
        level: { type: integer, description: The feature level that all nodes support. }
        oldest_version: { type: string, description: The oldest version to which the cluster can be downgraded. }
        replication_factor: { type: integer }
        scales: { type: boolean, description: Whether partitions are split and balanced automatically. }
        nodes: { type: array, items: { $ref: "#/components/schemas/Node" } }
        partitions: { type: array, items: { $ref: "#/components/schemas/Partition" } }
        archive: { $ref: "#/components/schemas/ClusterArchive" }
        scraping: { $ref: "#/components/schemas/Scraping" }
        rules: { $ref: "#/components/schemas/RuleEvaluation" }
        forwarding: { type: array, items: { $ref: "#/components/schemas/Forwarding" } }
        awaits_archive: { type: boolean, description: "Whether the node has an `--archive.url` that the cluster has not adopted yet." }
        lacks_meta_quorum: { type: boolean, description: Whether the meta group has no leader with a quorum. }
        meta_voters: { type: array, items: { type: integer }, description: The nodes that vote in the meta group. }
        forgotten_voters: { type: array, items: { type: integer }, description: Forgotten nodes that still vote in the meta group. }
        refused_tenants:
          type: array
          items: { type: string }
          description: Tenants whose new series were recently rejected.
        problems: { type: array, items: { $ref: "#/components/schemas/Problem" } }
    Node:
      type: object
      required: [node, address, zone, level, answers, drains, replicas, leads]
      properties:
        node: { type: integer }
        address: { type: string, description: The address for other nodes. Empty for a single node. }
        zone: { type: string }
        level: { type: integer, description: The feature level of the node. }
        version: { type: string, description: "The version of Varve. Absent if the node does not respond, or is too old to report it." }
        answers: { type: boolean, description: Whether the node is reachable. }
        drains: { type: boolean, description: Whether the node is draining. }
        replicas: { type: integer, description: The number of replicas assigned to the node. }
        leads: { type: integer, description: The number of partitions that the node leads. }
        clock_ahead_s: { type: integer, description: "Clock skew in seconds, if it is too large." }
        shortage: { type: string, description: What the node rejects because disk or memory is full. }
    Partition:
      type: object
      required: [partition, series, slots, replicas]
      properties:
        partition: { type: integer }
        series: { type: integer }
        slots: { type: integer, description: The number of hash slots that the partition owns. }
        keys: { type: string, description: "The first and last key for which it owns these slots, in hexadecimal. Absent for all keys." }
        load_ppm: { type: integer, description: "Its share of the cluster's load, in millionths. Absent without scaling." }
        made_from: { type: integer, description: "The source partition, during a split." }
        closed_before_ms: { type: integer, description: "Older samples are archived, or about to be." }
        left_ms: { type: integer, description: The end of the newest archived day. }
        is_leader_isolated: { type: boolean, description: Whether the leader cannot reach a quorum. }
        writes_refused_by: { type: integer, description: The node whose full disk or memory blocks writes. }
        recovery:
          type: object
          description: The last recovery from a lost quorum.
          required: [last_index]
          properties:
            is_fenced: { type: boolean, description: Whether the replicas are closed until the furthest one is chosen. }
            awaits_copies: { type: boolean, description: Whether the restore of recovery copies has yet to begin. }
            last_index: { type: integer, description: "The last log entry that was kept. 0 while fenced, and after an empty start." }
            lost_after_ms: { type: integer, description: The time of the newest sample of the surviving replicas. }
            resumed_ms: { type: integer, description: The time at which the partition resumed. }
            damaged_nodes: { type: array, items: { type: integer }, description: Nodes whose damaged replicas block the recovery. }
        replicas: { type: array, items: { $ref: "#/components/schemas/Replica" } }
    Replica:
      type: object
      required: [node, state, applied]
      properties:
        node: { type: integer }
        state: { type: string, enum: [leads, follows, lags, joins, leaves, silent] }
        applied: { type: [integer, "null"], description: The index of the last applied log entry. }
        newest_ms: { type: integer, description: The time of the newest sample. }
        copied_percent: { type: integer, description: The progress of a checkpoint transfer. }
        is_straggler: { type: boolean, description: Whether the replica has been lagging for a long time. }
        has_reverted:
          type: boolean
          description: Whether the replica lost acknowledged entries and is being rebuilt.
    ClusterArchive:
      type: object
      required: [copied_bytes, total_bytes]
      properties:
        url: { type: string }
        node: { type: integer, description: The node whose data directory holds the archive. }
        is_released: { type: boolean, description: Whether samples expire that the paused archive lacks. }
        moves_to: { type: string, description: The destination of a move in progress. }
        copied_bytes: { type: integer }
        total_bytes: { type: integer }
        failure: { type: string, description: Why the move is stalled. }
        waiting_nodes:
          type: array
          items: { type: integer }
          description: Nodes that do not hold their lease in the archive yet.
        copied_nodes:
          type: array
          items: { type: integer }
          description: Nodes that run on a copy of a data directory.
        restored_nodes: { type: array, items: { type: integer }, description: Copied nodes whose original is down. }
        is_idle: { type: boolean, description: "Only one node polls the bucket, because nothing has changed there." }
    Scraping:
      type: object
      required: [is_enabled, gateways]
      properties:
        is_enabled: { type: boolean }
        gateways: { type: array, items: { $ref: "#/components/schemas/Gateway" } }
    Gateway:
      type: object
      required: [name, jobs]
      properties:
        name: { type: string, description: Host and port. }
        jobs: { type: string, description: Equal for gateways with the same scrape jobs. }
    RuleEvaluation:
      type: object
      required: [is_enabled, rulers]
      properties:
        is_enabled: { type: boolean }
        rulers: { type: array, items: { $ref: "#/components/schemas/Ruler" } }
    Ruler:
      type: object
      required: [name, units]
      properties:
        name: { type: string, description: Host and port. }
        units: { type: integer, description: The number of rule groups and tenants' notifications that the ruler owns. }
    Forwarding:
      type: object
      required: [storage, behind_ms]
      properties:
        storage: { type: string, description: The name of the remote write endpoint. }
        behind_ms: { type: integer }
        trouble: { type: string, description: Why samples are delayed. }
    Problem:
      type: object
      required: [process, kind, message]
      properties:
        process: { type: string }
        kind: { type: string, description: "As in the metric `varve_problem`." }
        message: { type: string, description: The cause and the fix. }
    Ingester:
      type: object
      required: [stored_chunk_bytes, meta_group_failure, partitions]
      properties:
        stored_chunk_bytes: { type: integer }
        meta_group_failure: { type: [string, "null"], description: Why the node receives no cluster changes. }
        archived_ms: { type: integer, description: The end of the newest archived day. }
        archive_failure: { type: string, description: Why samples are not being archived. }
        partitions: { type: array, items: { $ref: "#/components/schemas/LocalReplica" } }
    LocalReplica:
      type: object
      required: [partition, replica, leads, applied_index, series, samples, sealed_bytes]
      properties:
        partition: { type: integer }
        replica: { type: integer }
        leads: { type: boolean }
        applied_index: { type: [integer, "null"] }
        series: { type: integer }
        samples: { type: integer }
        sealed_bytes: { type: integer }
        closed_before_ms: { type: integer }
        left_ms: { type: integer }
    Task:
      type: object
      required: [task, unit, done, total, left]
      properties:
        task: { type: string, description: A description. }
        unit: { type: string, enum: [entries, partitions, bytes, series] }
        done: { type: integer }
        total: { type: integer }
        left: { type: integer }
        since: { type: string, format: date-time, description: The start of a task of this process. }
    Archive:
      type: object
      required: [archive, state]
      properties:
        archive: { type: string, description: The location. }
        state: { type: string, enum: [none, joining, used, read-only, refused] }
        error: { type: string, description: Why the archive is not in use. }
        error_id: { type: string }
        damaged:
          type: array
          items: { $ref: "#/components/schemas/DamagedWindow" }
          description: "Samples that this node cannot read, and so cannot archive."
        copies:
          type: object
          description: Present if recovery copies are enabled on this node.
          required: [interval_seconds, age_seconds]
          properties:
            interval_seconds: { type: integer }
            age_seconds: { type: integer, description: Age of the oldest data without a copy in the partitions that it leads. }
            secrets: { type: string, enum: [none, encrypted, left-out], description: Only on the leader of partition 0. }
            error: { type: string, description: Why the last copy failed. }
    DamagedWindow:
      type: object
      required: [partition, start_ms, end_ms, series, error_id, error]
      properties:
        partition: { type: integer }
        start_ms: { type: integer }
        end_ms: { type: integer }
        series: { type: array, items: { type: string }, description: The first affected series. }
        error_id: { type: string }
        error: { type: string }
    Timeline:
      type: object
      required: [tiers]
      properties:
        tiers: { type: array, items: { $ref: "#/components/schemas/Tier" } }
    Tier:
      type: object
      required: [resolution, retentionSeconds, files, bytes, rows, spans]
      properties:
        resolution: { type: string }
        retentionSeconds: { type: integer }
        files: { type: integer }
        bytes: { type: integer }
        rows: { type: integer }
        spans: { type: array, items: { $ref: "#/components/schemas/DaySpan" } }
    DaySpan:
      type: object
      required: [start, end, files, bytes]
      properties:
        start: { type: integer, description: Unix seconds. }
        end: { type: integer, description: Unix seconds. }
        files: { type: integer }
        bytes: { type: integer }
    QueryRun:
      type: object
      required: [query, dashboard, panel, start, end, step, since, seconds]
      properties:
        id: { type: string, description: The ID of an active query. }
        query: { type: string }
        dashboard: { type: string }
        panel: { type: string }
        start: { type: number, description: Unix seconds. }
        end: { type: number, description: Unix seconds. }
        step: { type: number, description: "Seconds, or 0 for an instant query." }
        since: { type: number, description: "When the query started, in Unix seconds." }
        seconds: { type: number, description: The duration. }
        outcome: { type: string, description: The outcome of a finished query. }
    UsageRequest:
      type: object
      properties:
        rules: { type: [string, "null"], description: The drop rules of a check. }
        readers:
          type: array
          description: Additional selectors. Each uses its `labels`, or else all labels except `ignoredLabels`.
          items:
            type: object
            required: [reader, matchers]
            properties:
              reader: { type: string }
              matchers:
                type: array
                description: Each is a label name, an operator and a value.
                items: { type: array, items: { type: string } }
              labels: { type: array, items: { type: string } }
              ignoredLabels: { type: array, items: { type: string } }
    UsageReport:
      type: object
      required: [status, data]
      properties:
        status: { const: success }
        warnings: { type: array, items: { type: string } }
        data:
          type: object
          properties:
            sinceMs: { type: [integer, "null"], description: Queries since this time count. }
            conclusive: { type: boolean, description: At least a week was recorded without gaps. }
            bulkReaders: { type: array, items: { type: string } }
            series: { type: integer }
            seriesNeeded: { type: integer }
            metricCount: { type: integer }
            metrics:
              type: array
              items:
                type: object
                properties:
                  metric: { type: string }
                  series: { type: integer }
                  used: { type: boolean }
                  usedLabels: { type: array, items: { type: string } }
                  unusedLabels: { type: array, items: { type: string } }
                  seriesNeeded: { type: integer, description: Series without the unused labels. }
                  aggregations: { type: array, items: { type: string } }
                  reads: { type: integer, description: Includes earlier reads by the same readers. }
                  lastReadMs: { type: [integer, "null"] }
                  readBy: { type: array, items: { type: string }, maxItems: 20 }
                  readerCount: { type: integer }
    UsageCheck:
      type: object
      required: [status, data]
      properties:
        status: { const: success }
        warnings: { type: array, items: { type: string } }
        data:
          type: object
          properties:
            sinceMs: { type: [integer, "null"], description: Queries since this time count. }
            conclusive: { type: boolean, description: At least a week was recorded without gaps. }
            bulkReaders: { type: array, items: { type: string } }
            series: { type: integer }
            dropped: { type: array, items: { type: integer }, description: Series that each rule drops. }
            broken:
              type: array
              items:
                type: object
                properties:
                  rule: { type: integer, minimum: 1 }
                  selector: { type: string }
                  series: { type: integer, description: Lost series; 0 if only future series are dropped. }
                  readBy: { type: array, items: { type: string } }
    MetricNamesStats:
      type: object
      required: [status, records]
      properties:
        status: { const: success }
        warnings: { type: array, items: { type: string } }
        statsCollectedSince: { type: integer }
        statsCollectedRecordsTotal: { type: integer }
        records:
          type: array
          items:
            type: object
            properties:
              metricName: { type: string }
              queryRequestsCount: { type: integer }
              lastRequestTimestamp: { type: integer }
    TopQueries:
      type: object
      required: [windowSeconds, slowerThanSeconds, top, slow]
      properties:
        windowSeconds: { type: integer }
        slowerThanSeconds: { type: number }
        top: { type: array, items: { $ref: "#/components/schemas/QueryTotals" } }
        slow: { type: array, items: { $ref: "#/components/schemas/QueryRun" } }
    QueryTotals:
      type: object
      required: [query, dashboard, panel, count, failed, seconds, secondsMax]
      properties:
        query: { type: string }
        dashboard: { type: string }
        panel: { type: string }
        count: { type: integer }
        failed: { type: integer }
        seconds: { type: number, description: The total duration. }
        secondsMax: { type: number }
    HaPairs:
      type: object
      required: [pairs]
      properties:
        pairs: { type: array, items: { $ref: "#/components/schemas/HaPair" } }
    HaPair:
      type: object
      required: [cluster, replica, electedAt, lastSeen, elections]
      properties:
        cluster: { type: string }
        replica: { type: string, description: The elected replica. }
        electedAt: { type: string, format: date-time }
        lastSeen: { type: string, format: date-time }
        elections: { type: integer }
    Change:
      type: object
      required: [has_changed]
      properties:
        has_changed: { type: boolean, description: False if the cluster was already in the requested state. }
    Comparison:
      type: object
      required: [partition, replicas, hashes]
      properties:
        partition: { type: integer }
        replicas: { type: integer }
        hashes: { type: object, description: The state hash of each replica that responded in time. }
    Explanation:
      type: object
      required: [program, stages]
      properties:
        program: { type: string }
        stages: { type: array, items: { $ref: "#/components/schemas/Stage" } }
    Stage:
      type: object
      required: [name, plan, steps, series, memoryBytes, fragments]
      properties:
        name: { type: string }
        plan: { type: string }
        steps: { type: integer }
        series: { type: integer }
        memoryBytes: { type: integer }
        fragments: { type: array, items: { $ref: "#/components/schemas/Fragment" } }
        archive: { type: array, items: { $ref: "#/components/schemas/ArchiveRead" } }
        shards: { type: array, items: { $ref: "#/components/schemas/Shard" } }
    Fragment:
      type: object
      required: [fragment, series]
      properties:
        fragment: { type: string, description: The part of the query that ingesters evaluate. }
        series:
          type: array
          items: { type: integer }
          description: The number of series or groups in each partition.
        rounds: { type: array, items: { $ref: "#/components/schemas/RoutingRound" } }
    RoutingRound:
      type: object
      required: [round, plan, seconds, calls]
      properties:
        round: { type: integer }
        plan: { type: [string, "null"], description: The DataFusion plan of the calls that are not inline. }
        seconds: { type: number }
        calls: { type: array, items: { $ref: "#/components/schemas/NodeCall" } }
    NodeCall:
      type: object
      required: [node, partitions, inline, seconds, error]
      properties:
        node: { type: integer }
        partitions: { type: array, items: { type: integer } }
        inline: { type: boolean }
        seconds: { type: number, description: The time until the first response. }
        error: { type: [string, "null"], description: The error ID of a failed call. }
    ArchiveRead:
      type: object
      required: [selector, resolution, start, end]
      properties:
        selector: { type: string }
        resolution: { type: string }
        start: { type: number, description: Unix seconds. }
        end: { type: number, description: Unix seconds. }
    Shard:
      type: object
      required: [selector, shard, series, node]
      properties:
        selector: { type: string }
        shard: { type: integer }
        series: { type: integer }
        node: { type: [integer, "null"], description: "The node that runs the shard, if it is another one." }
    LabelNames:
      type: object
      required: [label_values_count_total, label_names_count, cardinality]
      properties:
        label_values_count_total: { type: integer }
        label_names_count: { type: integer }
        cardinality: { type: array, items: { $ref: "#/components/schemas/LabelNameCount" } }
    LabelNameCount:
      type: object
      required: [label_name, label_values_count]
      properties:
        label_name: { type: string }
        label_values_count: { type: integer }
    LabelValues:
      type: object
      required: [series_count_total, labels]
      properties:
        series_count_total: { type: integer }
        labels: { type: array, items: { $ref: "#/components/schemas/LabelCount" } }
    LabelCount:
      type: object
      required: [label_name, label_values_count, series_count, cardinality]
      properties:
        label_name: { type: string }
        label_values_count: { type: integer }
        series_count: { type: integer }
        cardinality: { type: array, items: { $ref: "#/components/schemas/LabelValueCount" } }
    LabelValueCount:
      type: object
      required: [label_value, series_count]
      properties:
        label_value: { type: string }
        series_count: { type: integer }
    Limits:
      type: object
      description: "The keys of `--limits.file`, and those that Mimir's clients expect."
      examples:
        - compactor_blocks_retention_period_seconds: 1296000
          ingestion_rate: 0
          max_label_names_per_series: 1024
          max_global_series_per_user: 0
    PostedAlert:
      type: object
      required: [labels]
      properties:
        labels: { $ref: "#/components/schemas/Labels" }
        annotations: { $ref: "#/components/schemas/Labels" }
        startsAt: { type: string, format: date-time }
        endsAt: { type: string, format: date-time }
        generatorURL: { type: string }
    PostedSilence:
      type: object
      required: [matchers, startsAt, endsAt, createdBy, comment]
      properties:
        id: { type: string, description: The silence to update. }
        matchers: { type: array, items: { $ref: "#/components/schemas/Matcher" } }
        startsAt: { type: string, format: date-time }
        endsAt: { type: string, format: date-time }
        createdBy: { type: string }
        comment: { type: string }
    Matcher:
      type: object
      required: [name, value, isRegex]
      properties:
        name: { type: string }
        value: { type: string }
        isRegex: { type: boolean }
        isEqual: { type: boolean }

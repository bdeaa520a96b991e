//! The error codes that belong to no single feature: those of HTTP requests, transactions, sagas
//! and locks, and of the node's own state.
//!
//! Each has its HTTP status, title, cause and remedy. They are a part of the table in `codes.rs`,
//! from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    GENERAL:
    MALFORMED_JSON "malformed_json" 400 "The body is not JSON"
        "The body has a syntax error at the given line and column, ends early, or is not UTF-8."
        "Correct the JSON at that position.";
    BAD_QUERY "bad_query" 400 "The query string is invalid"
        "A parameter is unknown for this path, has the wrong type, or contradicts the body; or \
         `state`, `label` or the range of times is invalid."
        "Correct or remove the parameter that the message names.";
    BAD_BRANCH_ID "bad_branch_id" 400 "Not a branch id"
        "The text is not an id that Handfast assigns to a branch at a participant."
        "Use the branch's `id`, such as `hf1_bank_1_2s_0`.";
    DECIDE_UNSUPPORTED "decide_unsupported" 400 "The transaction cannot use this commit protocol"
        "`three_phase` and `paxos` need branches on shards that are peers: each started with its \
         resource's name as `--name`, and with `--peer` for the others. Such a transaction cannot \
         be held, and `paxos` needs its acceptors."
        "See the message; decide by `log`, or see docs/reference/shards.md.";
    DOUBLED_HEADER "doubled_header" 400 "A header is repeated"
        "`Authorization`, `Host`, `Origin` or `Content-Type` occurs more than once. A proxy and \
         the node could each use a different value."
        "Send the header once. A proxy that adds its own must replace the caller's.";
    TLS_NEEDED "tls_needed" 400 "This port requires TLS"
        "The request was sent in plain text. If it contains a token, the token may be exposed."
        "Call the server with `https://`.";
    UNAUTHORIZED "unauthorized" 401 "No valid token"
        "Tokens are configured, and the request has none of them. Or its JWT is expired, or is \
         not for this node."
        "Send `Authorization: Bearer …` with one of the configured tokens.";
    LOGGED_OUT "logged_out" 401 "The login has ended"
        "The cookie or JWT belongs to a login to the console, and that login was ended by a logout."
        "Log in again.";
    FORBIDDEN "forbidden" 403 "The token's role does not allow the request"
        "The token is valid, but its role is lower than the request needs. Or the request is for \
         data, and the token has `payloads = false`."
        "Use a token with the role that the message names.";
    ISSUER_UNAVAILABLE "issuer_unavailable" 503 "The issuer of tokens does not answer"
        "The node could not read the configuration or the keys of an issuer, so it \
         cannot check the JWT. Nothing has happened."
        "Send it again later. If it lasts, correct what the message names.";
    CROSS_ORIGIN "cross_origin" 403 "Cross-origin request refused"
        "A browser sent the request from a page that is not the node's own. Or the node has no \
         tokens, and the request uses a host name that is not this machine's."
        "Call the API from a program, at the node's own address; or configure tokens.";
    NO_SUCH_ROUTE "no_such_route" 404 "No such path"
        "The API has no route with this path."
        "See /openapi.json for the paths.";
    NO_SUCH_TRANSACTION "no_such_transaction" 404 "No such transaction"
        "This node has no transaction with this gid: it never began here, was aborted by a crash \
         before it was recorded, or finished more than `retention_ms` ago."
        "Check the gid. An unknown transaction did not commit, ended before the retention period, \
         or was lost in a restore or failover. If you sent it to a node with a different log or \
         store, ask that node, and do not send it again until that node has answered. If an \
         outbox table starts it, its row may still be in the table, or be kept as a transaction \
         with the label `for=GID`.";
    NO_SUCH_BRANCH "no_such_branch" 404 "No such branch"
        "The transaction has no branch of that name."
        "Use a name from the transaction's `branches`.";
    NO_SUCH_SAGA "no_such_saga" 404 "No such saga"
        "No saga of that name, or no such version of it, is stored here."
        "Use a name and version from /v1/sagas, or first apply the definition or start its worker.";
    NO_SUCH_RESOURCE "no_such_resource" 404 "No such resource"
        "No resource of that name is configured."
        "Use a name from /v1/resources.";
    NO_SUCH_LEASE "no_such_lease" 404 "No such lease"
        "The id is not a `lease` that `:acquire` returned, or the lock never had this lease."
        "Use the `lease` that you got with the lock.";
    WRONG_METHOD "wrong_method" 405 "The path does not support this method"
        "The path exists, but not for this method."
        "Use a method from the `Allow` header.";
    SLOW_BODY "slow_body" 408 "The body took too long"
        "The request body did not arrive in time. No part of it was used."
        "Send it again, over a better connection.";
    LOCK_HELD "lock_held" 409 "The lock is held by another owner"
        "The lock did not become free within the request's wait time. `lock` in the response lists \
         its holders. Nothing has happened."
        "Try again later, or wait longer (`wait_ms`; for a transaction `lock_wait_ms`).";
    LOCK_DEADLOCK "lock_deadlock" 409 "Deadlock between lock owners"
        "Each owner holds a lock that the next one waits for. This request was refused because its \
         owner was the last to acquire its lock."
        "Release your locks and start again. Always acquire several locks in the same order.";
    LEASE_LOST "lease_lost" 410 "The lease has ended"
        "The lease expired or was released, or an operator revoked the lock. Another owner may now \
         hold the lock."
        "Stop the work, and acquire the lock again under a new `request`.";
    BODY_TOO_LARGE "body_too_large" 413 "The body is too large"
        "The body is longer than `limits.body_bytes_max`."
        "Send less" [or_raise] ".";
    WRONG_CONTENT_TYPE "wrong_content_type" 415 "The body is not declared as JSON"
        "The request has a body, and its `Content-Type` is not `application/json` or it has a \
         `Content-Encoding` other than `gzip`."
        "Send `Content-Type: application/json`, with the body uncompressed or in gzip.";

    WRONG_SHAPE "wrong_shape" 422 "The JSON does not match the request's schema"
        "A field is unknown, missing, repeated or of the wrong type; the message names the field, \
         its value, and the allowed values. Or two fields are mutually exclusive."
        "Correct the field that the message names.";
    BAD_LOCK "bad_lock" 422 "The lock request is invalid"
        "The lock's name, `owner`, `request` or the permits are invalid, or a transaction names \
         too many locks; the message says which."
        "Correct the request as the message says.";
    REQUEST_REUSED "request_reused" 422 "The `request` id was used for another request"
        "An earlier request for this lock had the same `request`, but another `owner` or `mode`."
        "Give each request a unique `request` id, and reuse the id only to retry that request.";
    NO_BRANCHES "no_branches" 422 "No branches"
        "`branches` is empty."
        "Give at least one branch.";
    TOO_MANY_BRANCHES "too_many_branches" 422 "Too many branches"
        "The transaction has more branches than `limits.branches_max`, or more at one MariaDB or \
         MySQL server than its connection limit: each branch holds a connection until the decision."
        "Split the transaction or put statements into fewer branches" [or_raise] ".";
    DUPLICATE_BRANCH "duplicate_branch" 422 "Two branches have the same name"
        "Names identify branches in responses and commands, so they must be unique."
        "Give every branch a unique name.";
    BAD_NAME "bad_name" 422 "A name is invalid"
        "A gid or branch name is empty, too long, or has characters other than letters, digits and \
         `. _ - :`; or a gid is `.` or `..`, which clients remove from a path."
        "Use another name.";
    TOO_MUCH_DATA "too_much_data" 422 "A branch writes or reads too much"
        "A branch's request to a shard and the data that it reads there are each limited to \
         1,015,808 bytes of the JSON that node and shard exchange. One byte of a value takes up to \
         four, so 240 KiB of values always fit. A branch's scans may examine 100,000 keys and \
         return 10,000. The `data` of a signal is limited to 65,536 bytes."
        "Give each branch fewer or shorter values; a transaction may have several branches at one \
         shard.";
    UNKNOWN_RESOURCE "unknown_resource" 422 "The branch names an unknown resource"
        "No resource of that name is configured. A request cannot supply its own address."
        "Use a name from /v1/resources, or configure the resource.";
    WRONG_WORK "wrong_work" 422 "The branch's fields do not match its resource or kind"
        "A branch has `sql` for a database, `keys` for a shard, and `events` or `checks` for the \
         event store. For a service, a step has `do` and `undo`, a delivery `do` or `message`, and \
         a reservation `try`, `confirm` and `cancel`. At a database, `do` and `undo` contain \
         `sql`. `isolation` and timeouts require `sql`."
        "Use the fields that this kind of resource and branch requires.";
    BAD_CALL "bad_call" 422 "A call is invalid"
        "A call is `METHOD /path`, with POST, PUT, PATCH, DELETE or GET. The path has no spaces \
         and no `.` or `..` segments, even after the input is substituted. A call cannot set \
         connection headers, credential headers, or headers that Handfast sets. Bodies have at \
         most `limits.text_bytes_max` bytes; types, subjects and order keys have 1 to 256."
        "Correct the part that the message names. Put headers that a call cannot set in the \
         resource's settings.";
    UNKNOWN_AFTER "unknown_after" 422 "`after` names an unknown branch"
        "`after` contains a name that is not a branch of this transaction."
        "Use the names of the transaction's branches.";
    AFTER_DELIVERY "after_delivery" 422 "A branch cannot come after a delivery"
        "Deliveries are sent after the decision; steps and branches that prepare run before it."
        "Leave the delivery out of `after`, or make the branch a delivery too.";
    CYCLE "cycle" 422 "Branches wait for each other"
        "The dependencies form a cycle. They come from `after`, or from the order of the list for \
         branches without `after`."
        "Remove one of the names from `after`.";
    BAD_TEMPLATE "bad_template" 422 "A template is invalid"
        "`{{` has no `}}`, or the text between them is not `branch`, `branch.field`, \
         `input.field` or a text in quotes."
        "Correct the template. To send two braces as text, write `{{'{{'}}`.";
    UNKNOWN_NAME "unknown_name" 422 "A template names an unknown branch"
        "`{{name.field}}` must begin with the name of a branch, or with `input`."
        "Use the name of one of the transaction's branches.";
    NO_OUTPUT "no_output" 422 "A template names a branch that has no output"
        "Only steps, reservations, statements and signals have an output for other branches."
        "Use the output of a step, or put the value into the transaction's `input`.";
    USED_TOO_EARLY "used_too_early" 422 "An output is used before it is available"
        "A branch may use the outputs of branches that come before it. `undo`, `confirm` and \
         `cancel` may also use their own branch's output, and deliveries may use any output."
        "Name the other branch in `after`.";
    MISSING_INPUT "missing_input" 422 "A template names a field that is missing from the input"
        "`{{input.field}}` must be in the transaction's `input` when it begins."
        "Add the field to the input.";
    BAD_INPUT "bad_input" 422 "The input is invalid"
        "`input` must be an object of at most 512 KiB as JSON, and a saga's input must match \
         its schema. The size limit of the input falls as the schema grows."
        "Correct the input at the position that the message names.";
    BAD_ASK "bad_ask" 422 "`ask` is not valid for this transaction"
        "`ask` requires `open`, and allows only steps and deliveries. It must name a service, and \
         its call may use only the input."
        "Begin the transaction with `open`, and ask the service that keeps the marker.";
    RETRY_OUT_OF_RANGE "retry_out_of_range" 422 "A retry setting is out of range"
        "`attempts` must be 1 to 1,000, `call` at most a minute (for a worker's function, a \
         day), and other durations at most a day. `cap` must not be less than `first`."
        "Use a value within the range.";
    NOT_EDITABLE "not_editable" 422 "An edit cannot change this field"
        "An edit replaces the calls of a step, reservation or delivery. It cannot change the \
         resource, kind, order or retries, or remove a step's `undo`. Times and conditions can be \
         changed only while the branch is stuck because of them."
        "Change only the calls; or resolve the branch, or abort the transaction.";
    BAD_SAGA "bad_saga" 422 "The saga definition is invalid"
        "The message lists the errors, each with a code that docs/reference/lint.md explains."
        "Correct the definition; `handfast saga lint` reports the same errors without a node.";
    NO_STATEMENTS "no_statements" 422 "The branch does nothing"
        "`sql`, `keys` or `events` is empty."
        "Add an operation to the branch, or remove the branch.";
    TOO_MANY_STATEMENTS "too_many_statements" 422 "Too many statements"
        "The branch has more statements or key operations than `limits.statements_max`."
        "Combine statements" [or_raise] ".";
    TOO_MANY_PARAMS "too_many_params" 422 "Too many parameters"
        "A statement has more parameters than `limits.params_max`."
        "Use several statements" [or_raise] ".";
    BAD_TEXT "bad_text" 422 "A statement's text is invalid"
        "The text is empty, is longer than `limits.text_bytes_max`, or contains a NUL."
        "Move data into parameters.";
    BAD_PARAMETER "bad_parameter" 422 "A parameter cannot be bound"
        "A parameter must be null, a boolean, a number, a string, `{\"bytes\": \"<base64>\"}` or \
         `{\"output\": \"branch.field\"}`, or a list of such values without outputs. Integers are \
         signed and have 64 bits."
        "Send large numbers, decimals, dates and JSON as strings.";
    BAD_KEY "bad_key" 422 "A shard key or value is invalid"
        "A key has 1 to 256 bytes. A value is a 64-bit integer, a string, or `{\"bytes\": \
         \"<base64>\"}`, of at most 65,536 bytes. Null is allowed only to expect that a key is \
         absent."
        "Use another key or value.";
    TIMEOUT_OUT_OF_RANGE "timeout_out_of_range" 422 "A timeout is out of range"
        "A timeout is 0 or above `transaction.timeout_ms_max`, or `deadline` is above 366 days."
        "Use one within the range" [or_raise] ".";
    BAD_REASON "bad_reason" 422 "The reason is missing or invalid"
        "`:resolve`, `:edit` and `:rerun` need a reason; reasons have at most 1,024 bytes."
        "Give the reason in one sentence.";
    BAD_OUTCOME "bad_outcome" 422 "A branch cannot be resolved as unknown"
        "Resolving a branch declares its observed outcome: `committed` or `aborted`."
        "Check the outcome at the participant first.";
    OTHER_CONTENT "other_content" 422 "The gid was used with different content"
        "A transaction with this gid exists, and its branches, `hold`, `decide`, `open`, `owner`, \
         `input` or `ask` differ from this request's; or a branch of that name was added with \
         different content. A gid names one transaction for the retention period (`retention_ms`)."
        "Read the transaction that has this gid. If it is the same work, use its outcome: under \
         another gid the work would be done twice. Only different work needs a gid of its own.";

    SQL_SYNTAX "sql_syntax" 422 "The database rejects a statement as invalid"
        "The statement has a syntax error, or names an unknown table, column or function."
        "Try the statement in the database's own client.";
    SQL_PARAMETER "sql_parameter" 422 "The database rejects a parameter"
        "The number or the types of the parameters do not match the statement."
        "Match the parameters to the placeholders, or send the value as a string: the database \
         converts it to the required type.";
    SQL_NOT_ALLOWED "sql_not_allowed" 422 "The statement is not allowed in a branch"
        "It would end or leave the transaction (such as COMMIT, or most DDL on MariaDB), uses a \
         feature that cannot be prepared (such as temporary tables on PostgreSQL and MySQL), or \
         writes to a table that does not support rollback."
        "Remove the statement, or run it outside a transaction.";
    RESULT_TYPE "result_type" 422 "A result column has an unsupported type"
        "The result contains a type that Handfast cannot convert to JSON."
        "Cast the column to text in the statement.";
    RESULT_TOO_LARGE "result_too_large" 422 "The result is too large"
        "A statement returns more data than a response can contain. Or a `read` of events without \
         `limit` matches more than 1000 events."
        "Return less data, or give `read` a `limit`; read large results outside the transaction.";
    PERMISSION "permission" 422 "The database user lacks a privilege"
        "The configured user may not run the statement, or the database is read-only."
        "Grant the privilege, or point the address at the primary; `handfast resource check` lists \
         the missing privileges.";

    NOT_AN_INTEGER "not_an_integer" 422 "The key's value is not an integer"
        "`add` works on integers, and the key holds bytes."
        "Use `put`, or another key.";
    OVERFLOW "overflow" 422 "Integer overflow"
        "The result of `add` would be outside the range of 64-bit integers."
        "Add a smaller amount.";
    REQUEST_REFUSED "request_refused" 422 "The participant refuses the request"
        "A service or shard reports that the branch's request is invalid, with its own message."
        "See the message.";

    WRONG_STATE "wrong_state" 409 "Not allowed in the transaction's state"
        "The command does not apply: for example, the transaction is decided, or is not held."
        "Check the transaction's state, and see docs/how-to/runbook.md.";
    ENDS_BY_ITSELF "ends_by_itself" 409 "The branch can still end by itself"
        "Its resource is unavailable. A manual correction could be applied twice when it returns."
        "Wait for the resource; or see `tx resolve --anyway`, which is `?anyway=true`.";
    CALL_UNDER_WAY "call_under_way" 409 "A call of the branch is in progress"
        "The service's response may affect the edit or the resolution. Nothing was changed."
        "Repeat the command when `tx show` shows that the call has ended.";
    SAGA_VERSION_TAKEN "saga_version_taken" 409 "This saga version exists with different content"
        "A version is immutable, so that a run always uses the definition that was applied."
        "Apply the definition as the next version; or, in development, use `handfast serve --dev`.";
    SAGAS_FULL "sagas_full" 409 "A limit on stored sagas is exceeded"
        "The definition is larger than 256 KiB; or all stored definitions together would exceed 16 \
         MiB, 1,000 versions, or 250,000 schema parts."
        "Shorten it; or delete unused sagas with `handfast saga rm`; or remove files of old \
         versions from `sagas` in the data directory while the node is stopped.";
    SERVICE_REFUSED "service_refused" 409 "A service refused"
        "A service answered a step or reservation with 409 or 422; `body` is its response."
        "Handle it as a business rejection.";
    SERVICE_BROKEN "service_broken" 409 "A service's response is invalid"
        "A service answered a reservation with a status that means neither success, refusal nor a \
         temporary failure; the message shows it."
        "Correct the call or the service.";
    MISSING_OUTPUT "missing_output" 409 "A field is missing from an earlier branch's output"
        "A call uses a field that an earlier branch's output does not have. The call was not made, \
         and an edit that uses such a field changes nothing. Or a later call, such as an undo or a \
         delivery, would need a field of a branch that was skipped."
        "Use a field that the service returns; `handfast tx show` prints outputs.";
    STEP_TIMEOUT "step_timeout" 409 "A step timed out"
        "Its service did not report success within the limits of `retry`. Steps that may have \
         taken effect are undone."
        "Send it again" [new_gid] " when the service is healthy, or raise the step's `retry`.";
    DEADLINE "deadline" 409 "The deadline passed before the decision"
        "`deadline_ms` expired before the decision, or before the `:commit` of an open transaction."
        "Send it again" [new_gid] ", perhaps with a longer deadline.";
    NOT_SUBMITTED "not_submitted" 409 "The caller's local transaction did not commit"
        "The caller sent no `:commit`, and the service in `ask` reports that it never will."
        "No action is needed.";
    DECLARED_UNDONE "declared_undone" 409 "An operator declared a step not done"
        "The step's response was missing or invalid, and an operator declared the outcome."
        "See the reason that the operator gave.";
    NODE_RESTARTED "node_restarted" 409 "The node restarted while branches were preparing"
        "Votes are not recorded and no branch is prepared twice, so the transaction was aborted."
        "Send it again" [new_gid] ".";
    TAKEN_OVER "taken_over" 409 "Decided by the shards"
        "The transaction's shards finished it without this node, or after the node's restart, \
         before all of them had voted."
        "Send it again" [new_gid] ".";
    RESOLVED "resolved" 409 "An operator declared a branch rolled back"
        "The outcome of the only branch could not be proved, and an operator declared it."
        "See the reason that the operator gave.";
    CALLER_ABORT "caller_abort" 409 "Aborted on request"
        "A caller or an operator aborted the transaction."
        "No action is needed.";
    ROWS_MISMATCH "rows_mismatch" 409 "Unexpected number of rows"
        "The number of rows that a statement affected or returned does not match its `rows`. \
         Common causes are an insufficient balance or a missing row."
        "Handle it as a business rejection.";
    CONDITION_FAILED "condition_failed" 409 "A condition has failed"
        "At a shard, `expect` found a different value, `add` would exceed its bounds, or a scan \
         did not match its `rows`. Or a `read` of events did not match its `rows`. Or an `if` or \
         `require` used a missing field, exceeded its cost limit, or did not return a boolean."
        "For a key, a scan or a `read`, the data is not as expected: read it and decide again. For \
         `if` or `require`, correct the expression: `has(a.field)` tests a field, and `a != null` \
         a branch that may be skipped.";
    CONSTRAINT "constraint" 409 "A database constraint is violated"
        "A unique, foreign key, check or not-null constraint is violated."
        "Handle it as a business rejection.";
    FENCED_OFF "fenced_off" 409 "The lock was lost"
        "The branch carries a lock's fencing token, and its resource has seen a newer token: \
         another holder has used the resource since."
        "Do not send it again. Acquire the lock, read the data again, and make a new decision.";
    SQL_VALUE "sql_value" 409 "A value cannot be computed or stored"
        "A value is out of range or too long for its column, or cannot be computed, such as a \
         division by zero."
        "Send a value that fits the data.";
    SQL_ERROR "sql_error" 409 "The database refuses a statement"
        "The error has no more specific code in Handfast; the message is the database's."
        "See the message.";
    BRANCH_REUSED "branch_reused" 409 "The branch's id is already in use at the participant"
        "The participant already has a prepared transaction with this branch's id."
        "Look for two nodes that share a cluster name.";
    DEADLOCK "deadlock" 409 "A deadlock was detected"
        "This branch was rolled back to break a deadlock. If all branches of the transaction \
         prepare, the transaction was retried until `timeout_ms` expired."
        "Send it again" [new_gid] "; access rows in the same order in all transactions.";
    OWN_DEADLOCK "own_deadlock" 422 "Two branches of the transaction need the same lock"
        "One branch waits for a row or table that another branch of the same transaction has \
         locked. That branch holds the lock until both have voted."
        "Put the statements that access this row or table into one branch.";
    SERIALIZATION "serialization" 409 "Serialization conflict with another transaction"
        "The database cannot serialize this branch with concurrent transactions. If all branches \
         of the transaction prepare, the transaction was retried until `timeout_ms` expired."
        "Send it again" [new_gid] ".";
    LOCK_TIMEOUT "lock_timeout" 409 "A lock wait timed out"
        "Another transaction locked a row or an event stream for longer than the lock timeout. If \
         all branches of this transaction prepare, it was retried until `timeout_ms` expired."
        "Send it again" [new_gid] "; if this persists, find the holder of the lock.";
    STATEMENT_TIMEOUT "statement_timeout" 409 "A statement took too long"
        "It ran longer than the statement timeout and was cancelled."
        "Send it again" [new_gid] ", with a longer timeout or a faster statement.";
    VOTE_TIMEOUT "vote_timeout" 409 "Not all branches voted in time"
        "`timeout_ms` expired before every branch had prepared; the message names the late ones."
        "Send it again" [new_gid] ", perhaps with a longer timeout.";
    HOLD_TIMEOUT "hold_timeout" 409 "A held transaction timed out"
        "A held transaction was neither committed nor aborted before `timeout_ms` expired."
        "Send it again" [new_gid] ", and commit or abort it sooner.";
    TIMEOUT "timeout" 409 "The branch did not vote in time"
        "The participant worked on the branch for longer than the transaction's timeout."
        "Send it again" [new_gid] ", perhaps with a longer timeout.";
    ABORTED "aborted" 409 "The branch was aborted while it was running"
        "The transaction ended first for another reason, such as another branch's refusal."
        "See the other branches.";
    NO_ANSWER "no_answer" 409 "The participant did not answer"
        "The call was sent, but no response arrived. The branch is rolled back, now or when the \
         participant is available again."
        "Send it again" [new_gid] ".";
    BAD_ANSWER "bad_answer" 409 "The participant's response is invalid"
        "The response does not follow the participant protocol."
        "See the message, and the participant's log.";
    CALL_STOPPED "call_stopped" 409 "The call to the participant was stopped"
        "The node cancelled the call before a response arrived. The branch is rolled back."
        "Send it again" [new_gid] ".";
    UNREACHABLE "unreachable" 409 "The participant is unreachable"
        "No connection could be made, or it broke before the branch had prepared."
        "Send it again" [new_gid] " when the participant is back.";
    LOGIN_REFUSED "login_refused" 409 "Authentication at the participant failed"
        "The participant refuses the configured user, password or token."
        "Correct the resource's settings; see `handfast resource check`.";
    RESOURCE_DOWN "resource_down" 409 "The participant is down"
        "The participant has not responded recently, so statements and operations for it are \
         refused immediately until it responds."
        "Send it again" [new_gid] " when /v1/resources shows it up.";
    PARTICIPANT_LOST "participant_lost" 409 "The connection was lost while the branch was preparing"
        "The connection broke between the work and the vote. The branch is rolled back, now or \
         when the participant is available again."
        "Send it again" [new_gid] ".";
    PREPARED_SLOTS "prepared_slots" 409 "The database has no free slot for a prepared transaction"
        "PostgreSQL's `max_prepared_transactions` is reached, or is 0."
        "Raise it; /v1/resources shows the prepared transactions. Or use SQL steps, which need \
         none.";

    NOT_WRITTEN "not_written" 500 "It is unknown whether the change was written"
        "The node was stopped before it could respond, or a write to its data directory or store \
         failed or was not confirmed. The node's log says which."
        "Send the same request again when the node has restarted or its store is available. If its \
         disk is full or faulty, fix that first.";
    BUG_HERE "bug_here" 500 "A bug in Handfast"
        "The node reached a state that should be impossible. The request's outcome is unknown."
        "Look up the transaction by its gid. Report the bug with the request id and the log.";
    BUSY "busy" 503 "The node is busy"
        "The queue or the number of concurrent requests is at its limit. Or so many transactions \
         wait for the same row or connections that this one would not start within its \
         `timeout_ms`. Nothing has happened."
        "Send the same request again after the time in `Retry-After`.";
    STOPPING "stopping" 503 "The node is stopping"
        "The node accepts no new requests. Nothing has happened."
        "Send the same request again after the time in `Retry-After`.";
    DAMAGED "damaged" 500 "The transaction's records are damaged"
        "The records of this gid in the node's log are corrupt. This request did nothing, but the \
         transaction's outcome is unknown. Other transactions are not affected."
        "Check the data of all branches before you send the transaction under another gid. The \
         node's log messages identify the damage; check the disk for faults.";
    RAN_BEFORE_LOSS "ran_before_loss" 409 "The transaction ran before the log was lost"
        "The end of the node's log was lost and the node does not know this gid, but marks in the \
         databases show that some of its branches committed. Or a participant asks about a branch \
         whose decision may be in the lost part. This request did nothing."
        "Check the data of all branches before you send the transaction under another gid.";
    NOT_ALONE "not_alone" 503 "The node may not have its cluster's latest state"
        "Another session has claimed a resource, or a database has newer state of this cluster \
         than the node's log: the data directory or the store was copied, lost, or restored from \
         an old copy. Nothing has happened, and this node's state may be out of date."
        "If a node has just died, this clears within 20 s. Otherwise an operator must follow the \
         instructions in `detail`.";
    NOT_READY "not_ready" 503 "The node is not ready"
        "The node is still reading its log and searching for prepared branches, or is stopping; or \
         a shard that could be an acceptor has not responded since the node started."
        "Wait for /readyz, and for /v1/resources to show the shards up.";
}

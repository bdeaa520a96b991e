//! The error codes of the event store, each with its HTTP status, title, cause and remedy.
//!
//! They are a part of the table in `codes.rs`, from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_EVENTS:
    NO_SUCH_STREAM "no_such_stream" 404 "No such stream"
        "No event was ever appended to a stream of this name."
        "Use a name from `handfast stream ls`.";
    NO_SUCH_POSITION "no_such_position" 404 "No such position"
        "The position is beyond the end of the event store, or was lost in a restore. Its reader \
         has read events that this store does not have."
        "Read from the beginning, with `after=0`, and rebuild what the reader has computed.";
    NO_SUCH_SCHEMA "no_such_schema" 404 "No such schema"
        "The event type has no schema, or not this version."
        "Register it with `handfast schema apply`; `handfast schema ls` lists the schemas.";
    NO_SUCH_SUBJECT "no_such_subject" 404 "No such subject"
        "The node has no key for a subject of this name, and has never destroyed one."
        "Use the name that events have in `personal`.";
    NO_SUCH_SNAPSHOT "no_such_snapshot" 404 "No such snapshot"
        "The stream has no usable snapshot."
        "Compute the state from the events.";
    NO_SUCH_PROJECTION "no_such_projection" 404 "No such projection"
        "No projection of this name has reported its progress."
        "Use a name from `handfast projection ls`.";
    SCHEMA_INCOMPATIBLE "schema_incompatible" 409 "The schema is not compatible"
        "The new version cannot read data that it must read, or an older version cannot read the \
         new version's data. The message names the field, with a stored event or an example. \
         Nothing was registered."
        "Change the schema, or add `upcast` steps that convert old data to the new version.";
    SCHEMA_CHANGED "schema_changed" 409 "A registered version cannot be changed"
        "Events may have been written in this version. Nothing was registered."
        "Leave the version as `handfast schema show` prints it, and add a new version after it.";
    BAD_SCHEMA "bad_schema" 422 "The schema is invalid"
        "It is not a valid JSON Schema, an `upcast` step is invalid, or a limit is exceeded."
        "Correct the schema as the message says.";
    SCHEMA_MISMATCH "schema_mismatch" 422 "An event does not match its schema"
        "The data does not match the version in `schema_version`, or the latest version if that \
         field is absent. Nothing was appended."
        "Correct the data, or set `schema_version` to the version that the data follows.";
    SUBJECT_KEY_LOST "subject_key_lost" 500 "Personal data cannot be decrypted"
        "A subject's key is missing, although the subject was never forgotten. The directory \
         `subjects` is missing, or is older than the events."
        "Restore the directory `subjects`. To abandon the data, run `handfast subject forget NAME \
         --anyway`.";
    EVENTS_CONFLICT "events_conflict" 409 "The events were not appended: a check failed"
        "A stream is not in the expected state, or an event exists that a check forbids; \
         `failed_checks` lists all conditions that were not met. Nothing was appended."
        "Read the events again, decide again, and append with the new versions.";
    EVENTS_PREPARED "events_prepared" 409 "The append conflicts with a prepared transaction"
        "A prepared branch has conditions that this append would violate, or events that this \
         append depends on. The conflict ends when that branch's transaction ends."
        "Send it again. If this persists, look for a stuck transaction with `handfast tx ls`; \
         after a restore, also check `handfast loss status`.";
    BAD_EVENTS "bad_events" 422 "The request to the event store is invalid"
        "A name, event, check or query is invalid or too large; the message says which."
        "Correct the request as the message says.";
    EVENTS_UNREADABLE "events_unreadable" 500 "Events cannot be read"
        "The events are corrupt, or the disk cannot read them. The message identifies them; all \
         other events can be read."
        "Check the disk for faults, and see docs/how-to/recover.md.";
    BACKUP_FAILED "backup_failed" 500 "The backup could not begin"
        "A part of the node's storage could not be read; the message says which. Nothing has \
         changed."
        "Correct the cause, and take the backup again.";
    EVENTS_NOT_WRITTEN "events_not_written" 503 "The event store cannot write"
        "The disk is full, or a file cannot be written. Nothing was appended."
        "Free disk space, or repair the disk. Then send the request again.";
}

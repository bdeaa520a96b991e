//! Codes of the event store.

use super::{Code, codes};

codes! {
    OF_EVENTS:
    NO_SUCH_STREAM "no_such_stream" 404 "No such stream"
        "No event was ever appended to a stream of this name."
        "Use a name from `handfast stream ls`.";
    NO_SUCH_POSITION "no_such_position" 404 "No such position"
        "The store never had so many events. The position is from another store, or the directory \
         `events` was replaced; a reader that went on from there would miss events."
        "Read from the beginning, with `after=0`.";
    NO_SUCH_SCHEMA "no_such_schema" 404 "No such schema"
        "The event type has no schema, or not this version."
        "Register it with `handfast schema apply`; `handfast schema ls` lists the schemas.";
    NO_SUCH_SUBJECT "no_such_subject" 404 "No such subject"
        "The node has no key for a subject of this name, and has never destroyed one."
        "Use the name that events have in `personal`.";
    NO_SUCH_SNAPSHOT "no_such_snapshot" 404 "No such snapshot"
        "The stream has no snapshot that can be used."
        "Compute the state from the events.";
    NO_SUCH_PROJECTION "no_such_projection" 404 "No such projection"
        "No projection of this name has reported its progress."
        "Use a name from `handfast projection ls`.";
    SCHEMA_INCOMPATIBLE "schema_incompatible" 409 "The schema is not compatible"
        "A new version cannot read data that it must read, or an old one cannot read its data. The \
         message names the field, with a stored event or an example. Nothing was registered."
        "Change the schema, or add `upcast` steps that turn old data into new data.";
    SCHEMA_CHANGED "schema_changed" 409 "A registered version cannot be changed"
        "Events may have been written in this version. Nothing was registered."
        "Leave the version as `handfast schema show` prints it, and add another one after it.";
    BAD_SCHEMA "bad_schema" 422 "The schema cannot be used"
        "It is not a valid JSON Schema, a step is wrong, or a limit is reached."
        "Change it as the message says.";
    SCHEMA_MISMATCH "schema_mismatch" 422 "An event does not fit its schema"
        "The data does not fit the version in `schema_version`, or the latest one if that is \
         absent. Nothing was appended."
        "Correct the data, or name the version that it is written in.";
    SUBJECT_KEY_LOST "subject_key_lost" 500 "Personal data cannot be decrypted"
        "The key of a subject is not there, though it was never forgotten. The directory \
         `subjects` is missing, or older than the events."
        "Put back the directory `subjects`. To give the data up, run `handfast subject forget \
         NAME --anyway`.";
    EVENTS_CONFLICT "events_conflict" 409 "The events were not appended: a check failed"
        "A stream is not as expected, or there is an event that must not be there; `failed_checks` \
         lists all conditions that were not met. Nothing was appended."
        "Read the events again, decide again, and append with the new versions.";
    EVENTS_PREPARED "events_prepared" 409 "A transaction is about to append"
        "A branch that is prepared has conditions that this append would break, or events that \
         this append depends on. It ends with its transaction."
        "Send it again. If this goes on, look for a stuck transaction with `handfast tx ls`, and \
         after a restore at `handfast loss status`.";
    BAD_EVENTS "bad_events" 422 "The request to the event store is wrong"
        "A name, an event, a check or a query cannot be used, or is too large; the message says \
         which."
        "Change it as the message says.";
    EVENTS_UNREADABLE "events_unreadable" 500 "Events cannot be read"
        "They are not as they were written, or the disk does not return them. The message says \
         which ones; all others can be read."
        "Look for faults of the disk, and at docs/how-to/recover.md.";
    BACKUP_FAILED "backup_failed" 500 "The backup could not begin"
        "A part of the node's storage could not be read; the message says which. Nothing has \
         changed."
        "Correct the cause, and take the backup again.";
    EVENTS_NOT_WRITTEN "events_not_written" 503 "The event store cannot write"
        "The disk is full, or a file cannot be written. Nothing was appended."
        "Make room, or mend the disk. Then send it again.";
}

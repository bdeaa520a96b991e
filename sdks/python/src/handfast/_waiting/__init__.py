"""Web requests that wait for a run, and so can keep their own server from serving its steps."""

"""Rows of the outbox table: their requests, and the statements on the user's connection."""

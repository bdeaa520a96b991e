"""The application's own database transaction: adapters and guards for each library."""

"""The SDK's own statements on the user's database connection."""

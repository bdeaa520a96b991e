"""Parts of sagas in code."""

"""Parts of deciders, participants and read models."""

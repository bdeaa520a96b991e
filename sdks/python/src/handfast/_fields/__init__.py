"""Writes the fields of requests as the API takes them."""

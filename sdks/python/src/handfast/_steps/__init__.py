"""Serves Handfast's calls of steps, apart from any web framework."""

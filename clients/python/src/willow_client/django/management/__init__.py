"""The management commands that this application adds to Django."""

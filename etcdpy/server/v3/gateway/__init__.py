"""The JSON gateway of the v3 API."""

"""Founds, joins or restarts a member."""

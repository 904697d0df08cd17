"""`--auto-rejoin`: a member with empty, damaged or outdated files has itself replaced."""

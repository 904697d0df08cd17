"""What both the server and its clients need. It imports nothing else of this project."""

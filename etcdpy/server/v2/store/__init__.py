"""The key-value store: a tree of directories and files, with one index for all changes, and watches."""

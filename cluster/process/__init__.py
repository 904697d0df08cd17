"""What a replica uses of its process: clocks, tasks, child processes, system calls and loggers."""

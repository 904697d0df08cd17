"""Host names: the process's one resolver, connections to a name's addresses, and the comparison of URLs."""

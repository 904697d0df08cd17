"""Service discovery for this host's containers: their registration, and DNS for them."""

"""etcd's own file formats, for the move from etcd and back."""

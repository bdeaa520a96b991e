"""Parts of the clients in `client`."""

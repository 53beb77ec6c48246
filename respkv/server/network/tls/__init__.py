"""TLS for clients and peers: certificates, contexts, handshakes and the transport."""

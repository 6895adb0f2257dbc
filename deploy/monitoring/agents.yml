# Each agent's host, with the port of peer_statements.listen in its agent.toml.
- targets: ["127.0.0.1:7706", "127.0.0.1:7707", "127.0.0.1:7708"]

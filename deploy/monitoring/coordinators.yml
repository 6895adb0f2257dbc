# The addresses under [clients] in coordinator.toml.
- targets: ["127.0.0.1:7700", "127.0.0.1:7702", "127.0.0.1:7704"]

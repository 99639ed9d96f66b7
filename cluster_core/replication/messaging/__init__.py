"""Messages between servers: frames, RPC methods, and relaying around a broken link."""

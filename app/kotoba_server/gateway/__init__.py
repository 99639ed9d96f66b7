"""HTTP gateway: the REST and WebSocket API that clients use, built on FastAPI."""

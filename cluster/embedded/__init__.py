"""A member inside any asyncio program."""

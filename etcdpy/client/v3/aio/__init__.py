"""The client for v3 and asyncio."""

"""Calls one tool of /mcp with the official client, and prints the text of the result.

Usage: mcp_call.py URL TOOL ARGUMENTS [CA_FILE [CERTIFICATE_AND_KEY_FILE]]
"""

import asyncio
import json
import ssl
import sys

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client


async def report_refusal(response):
    """The exception of the client has neither the status nor the body."""
    if response.is_error:
        print(f"HTTP {response.status_code}: {(await response.aread()).decode()}", file=sys.stderr)


async def main(url, tool, arguments, ca=None, certificate=None):
    tls = ssl.create_default_context(cafile=ca)
    if certificate:
        tls.load_cert_chain(certificate)
    http = httpx2.AsyncClient(verify=tls, trust_env=False, timeout=60, event_hooks={"response": [report_refusal]})
    async with http, Client(streamable_http_client(url, http_client=http)) as client:
        result = await client.call_tool(tool, json.loads(arguments))
    print(result.content[0].text)


asyncio.run(main(*sys.argv[1:]))

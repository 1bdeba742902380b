"""The back end of the chat page. Run it in this folder: uvicorn backend:api"""

from pathlib import Path

from fastapi import FastAPI
from fastapi.middleware.trustedhost import TrustedHostMiddleware
from fastapi.staticfiles import StaticFiles

from agenthub import App
from agenthub.chat import ChatRoute

app = App()
api = FastAPI(lifespan=app.lifespan)
# A real back end returns the id of the signed-in user. This one serves only its own machine.
api.mount("/api/chat", ChatRoute(app, "type:chat", user=lambda scope: "demo", parts=True, shorten=True))
api.mount("/", StaticFiles(directory=Path(__file__).parent / "page/dist", html=True))
api.add_middleware(TrustedHostMiddleware, allowed_hosts=["127.0.0.1", "localhost"])

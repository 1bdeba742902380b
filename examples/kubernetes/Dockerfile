# From the root of the repository: docker build -f examples/kubernetes/Dockerfile -t summarizer:1 .
FROM python:3.13-slim
RUN --mount=target=/source,rw pip install --no-cache-dir /source/packages/python
WORKDIR /app
COPY examples/kubernetes/summarizer.py .
USER 65532:65532
# Without a shell, which would not pass SIGTERM on.
ENTRYPOINT ["python", "-m", "agenthub", "run"]
CMD ["summarizer:app"]

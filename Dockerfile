# Broker, console, command line and operator in one image:
#   docker build -t agenthub .
#   docker run -p 50051:50051 -e AGENTHUB_GRPC_HOST=0.0.0.0 -e AGENTHUB_AUTH_TOKENS=<token> agenthub
# The operator is `node dist/operator/main.js`. test/kube/image.test.ts builds and runs this file. The other tests on
# Kubernetes use a faster build, test/support/kube/images.ts; test/unit/dockerfile.test.ts compares how the two start.

# This stage compiles no native code, so one build without emulation serves all platforms.
# Docker without Buildx sets no BUILDPLATFORM, and reads `linux` as the platform of the machine.
# Only a build for another platform needs Buildx. Buildah 1.28 needs `--build-arg BUILDPLATFORM=linux/amd64`.
FROM --platform=${BUILDPLATFORM:-linux} node:24-slim AS build
WORKDIR /build
COPY package.json package-lock.json ./
COPY operator/package.json ./operator/
# The only install script, that of the package `node`, downloads a Node for development.
RUN npm install --no-save --ignore-scripts --no-audit --no-fund
COPY console/package.json console/package-lock.json ./console/
RUN npm install --prefix console --no-save --ignore-scripts --no-audit --no-fund
COPY tsconfig*.json ./
COPY console ./console
COPY src ./src
COPY operator ./operator
RUN npm run build && npx tsc -p tsconfig.operator.json && chmod +x dist/cli/main.js
# npm links the workspace to its source folder, which the image does not contain.
RUN npm prune --omit=dev --ignore-scripts --no-audit --no-fund && rm node_modules/agenthub-operator

FROM node:24-slim
ENV NODE_ENV=production
# The default data directory; mount a volume here. OpenShift runs containers with an arbitrary UID in group 0.
RUN install -d -o 65532 -g 0 -m 0775 /var/lib/agenthub && ln -s /app/dist/cli/main.js /usr/local/bin/agenthub
ENV AGENTHUB_DATA_DIR=/var/lib/agenthub
WORKDIR /app
COPY --from=build /build/package.json ./
COPY --from=build /build/node_modules ./node_modules
COPY --from=build /build/dist ./dist
USER 65532:65532
EXPOSE 50051 8080
# Kubernetes probes /healthz and /readyz itself.
HEALTHCHECK NONE
ENTRYPOINT ["node", "dist/cli/main.js"]
CMD ["serve"]

/**
 * The oldest supported Node, as in `engines` of package.json. The limits of the gRPC port need the HTTP/2 diagnostics
 * channels.
 */
const MIN_NODE_VERSION = '24.3';

if (process.versions.node.localeCompare(MIN_NODE_VERSION, 'en', { numeric: true }) < 0) {
  process.stderr.write(
    `error: AgentHub needs Node ${MIN_NODE_VERSION} or newer; found ${process.versions.node}\n`,
  );
  process.exit(2);
}

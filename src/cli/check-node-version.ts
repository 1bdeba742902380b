/**
 * The oldest supported Node, as in `engines` of package.json. The limits of the gRPC port need the HTTP/2 diagnostics
 * channels.
 */
const OLDEST = '24.3';

if (process.versions.node.localeCompare(OLDEST, 'en', { numeric: true }) < 0) {
  process.stderr.write(`error: AgentHub needs Node ${OLDEST} or newer; found ${process.versions.node}\n`);
  process.exit(2);
}

/** The oldest supported major version of Node, as in `engines` of package.json. */
const OLDEST = 24;

if (Number.parseInt(process.versions.node, 10) < OLDEST) {
  process.stderr.write(`error: AgentHub needs Node ${OLDEST} or newer; found ${process.versions.node}\n`);
  process.exit(2);
}

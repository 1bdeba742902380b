import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/** The text of docs/start/kind.md. */
export const KIND_PAGE = readFileSync(join(import.meta.dirname, '../../../docs/start/kind.md'), 'utf8');

/** The shell commands of the page in their order, each on one line. */
export const KIND_COMMANDS: readonly string[] = [...KIND_PAGE.matchAll(/^```sh\n(.*?)\n```$/gms)].flatMap(
  ([, code = '']) => code.replaceAll(/\\\n */g, '').split('\n'),
);

/** The release name under which the page installs kube-prometheus-stack, whose Prometheus selects by that name. */
export const PROMETHEUS_RELEASE = /helm install (\S+) kube-prometheus-stack/.exec(KIND_PAGE)![1]!;

import type { Hub } from '../../client/index.ts';
import type { Sidecar, SidecarOptions } from '../../sidecar/sidecar.ts';
import { linesIn, textIn } from '../../std/text.ts';
import type { Cli } from '../cli.ts';
import { warn } from '../output/output.ts';
import { invalidFlag } from '../options.ts';
import { readDecoded } from '../../config/read-text.ts';

/** The A2A server of `agenthub work`. */
export interface A2aTarget {
  readonly url: URL;
  /** Reads the file again for each request, because credentials are rotated. */
  readonly headers: () => Record<string, string>;
}

/** Checks the values of `--a2a` and `--a2a-headers-file`. @throws HubError `invalid`, naming the flag. */
export function a2aTargetOf(given: string, headersFile: string | undefined): A2aTarget {
  const url = URL.parse(given);
  if (url?.protocol !== 'http:' && url?.protocol !== 'https:')
    throw invalidFlag('--a2a', 'must be an http or https URL, such as http://localhost:8000');
  if (url.username !== '' || url.password !== '')
    throw invalidFlag('--a2a', 'must not contain credentials; use --a2a-headers-file');
  const headers = (): Record<string, string> => (headersFile === undefined ? {} : readHeaders(headersFile));
  headers();
  return { url, headers };
}

/** Creates the sidecar for a server. The A2A SDK is loaded here, so that it does not slow other commands. */
export async function createSidecar(
  { clock, terminal }: Cli,
  hub: Hub,
  target: A2aTarget,
  options: Pick<SidecarOptions, 'description' | 'holdMailbox' | 'mailbox'>,
): Promise<Sidecar> {
  const { Sidecar: Loaded } = await import('../../sidecar/sidecar.ts');
  return new Loaded({
    ...target,
    ...options,
    hub,
    namespace: hub.namespace,
    clock,
    warn: (message) => warn(terminal.stderr, message),
  });
}

const HEADER = /^([\w!#$%&'*+.^`|~-]+):[ \t]*([ -~]*)$/;

/** An error does not quote the content, which is secret. */
function readHeaders(path: string): Record<string, string> {
  return readDecoded(path, `the headers in ${path}`, '--a2a-headers-file', (bytes) => {
    const entries = linesIn(textIn(bytes)).flatMap((line, index) => {
      if (line.trim() === '') return [];
      const [, name, value] = HEADER.exec(line.trim()) ?? [];
      if (name === undefined) throw new Error(`line ${index + 1} must be "Name: value", in ASCII`);
      return [[name, value!] as const];
    });
    return Object.fromEntries(entries);
  });
}

import { mailboxGlobs } from '../globs.ts';
import type { Kind } from '../kinds.ts';
import { text } from '../kinds.ts';
import { baseUrl } from '../origins.ts';
import { key, optional, section } from './builders.ts';

/** The configuration keys `a2a.*`. */
export function a2aSection() {
  return section('The A2A agent of each mailbox.', {
    publicUrl: optional(
      baseUrl,
      'URL of the HTTP port in agent cards, to which `/a2a/<mailbox>/` is appended. Default: `http.publicUrl`, or else the `Host` header of the request, with `https` if the port has TLS or `X-Forwarded-Proto` says so.',
    ),
    grpcAddress: optional(
      hostAndPort,
      'Address of the gRPC port in agent cards. Default: cards do not list gRPC, because Google ADK refuses such a card.',
    ),
    defaultMailbox: optional(
      text,
      'Mailbox for gRPC calls without a `tenant`. Default: such calls are refused.',
    ),
    serialMailboxes: key(
      mailboxGlobs,
      '',
      'Mailboxes in which the tasks of an A2A context run one at a time, in order: the context id is their serial key. In other mailboxes it is their affinity key.',
    ),
  });
}

const hostAndPort: Kind<string> = {
  ...text,
  accepts: '`host:port`',
  hint: 'such as hub.example.org:50051',
  parse: (input) => {
    const address = text.parse(input) ?? '';
    const isValid = /^[^/@?#\s]+:\d+$/.test(address) && URL.canParse(`http://${address}`);
    return isValid ? address : undefined;
  },
};

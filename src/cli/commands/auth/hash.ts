import { buffer } from 'node:stream/consumers';
import { advice, token as tokenKind } from '../../../config/kinds.ts';
import { hashedToken } from '../../../auth/tokens.ts';
import { HubError, messageOf } from '../../../std/errors.ts';
import { textIn } from '../../../std/text.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';

/** `agenthub auth hash` */
export function addAuthHash(auth: Command, cli: Cli): void {
  const command = auth
    .command('hash')
    .description('Read a token from standard input, and print its hash for a token file')
    .examples(['agenthub auth hash < token.txt', 'sha256:…, for a line of auth.tokensFile'])
    .action(async () => {
      const token = tokenKind.parse(decoded(await buffer(cli.terminal.stdin)));
      if (token === undefined) {
        throw new HubError('invalid', `invalid token; ${advice(tokenKind)}`, { field: 'token' });
      }
      const hash = hashedToken(token);
      cli.output(command).item({ hash }, { hash });
    });
}

function decoded(input: Uint8Array): string {
  try {
    return textIn(input);
  } catch (cause) {
    throw new HubError('invalid', `standard input can't be read: ${messageOf(cause)}`, {
      field: 'token',
      cause,
    });
  }
}

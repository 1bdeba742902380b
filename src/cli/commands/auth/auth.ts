import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addAuthCheck } from './check.ts';
import { addAuthHash } from './hash.ts';
import { addAuthToken } from './token.ts';
import { addAuthWebhookSecret } from './webhook-secret.ts';

/** `agenthub auth` */
export function addAuth(program: Command, cli: Cli): void {
  const auth = program.command('auth').description('Create tokens and secrets, and test a policy');
  addAuthCheck(auth, cli);
  addAuthHash(auth, cli);
  addAuthToken(auth, cli);
  addAuthWebhookSecret(auth, cli);
}

import { randomBytes } from 'node:crypto';
import { hashedToken, wordMistake } from '../../../auth/tokens.ts';
import { DEFAULT_NAMESPACE, isNamespace, NAMESPACE_ADVICE, namespaceNamed } from '../../../core/namespace.ts';
import { HubError } from '../../../std/errors.ts';
import type { Cli } from '../../cli.ts';
import { globalFlags } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { invalidFlag } from '../../options.ts';

const TOKEN_BYTES = 32;

/** `agenthub auth token` */
export function addAuthToken(auth: Command, cli: Cli): void {
  const command = auth
    .command('token')
    .description('Create a token for an agent, and the line with its hash for auth.tokensFile')
    .argument('<name>', 'name of the principal in rules and logs, as token:<name>')
    .argument('[groups...]', 'groups of the principal, for use in rules')
    .examples(
      ['agenthub auth token planner planners', 'a token for the planner, in the group planners'],
      ['agenthub auth token planner --namespace acme', 'a token for the planner of the namespace acme'],
    )
    .action((name: string, groups: readonly string[]) => {
      for (const word of [name, ...groups]) {
        const mistake = wordMistake(word);
        if (mistake === undefined) continue;
        const advice = /^(namespace|ns)\b/i.test(word) ? 'is no group; use --namespace' : mistake;
        throw new HubError('invalid', `${JSON.stringify(word)} ${advice}`, { field: 'name' });
      }
      const namespace = namespaceNamed(globalFlags(command).namespace ?? DEFAULT_NAMESPACE);
      if (namespace !== DEFAULT_NAMESPACE && !isNamespace(namespace))
        throw invalidFlag('--namespace', `is invalid: ${NAMESPACE_ADVICE}`);
      const membership = namespace === DEFAULT_NAMESPACE ? [] : [`namespace=${namespace}`];
      // After a flag, a leading dash would look like another flag.
      const token = randomBytes(TOKEN_BYTES).toString('base64url').replace(/^-/, '_');
      const line = [hashedToken(token), name, ...groups, ...membership].join(' ');
      cli.output(command).item({ token, line }, { 'for the agent': token, 'for auth.tokensFile': line });
    });
}

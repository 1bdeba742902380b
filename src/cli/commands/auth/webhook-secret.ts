import { text } from 'node:stream/consumers';
import { webhookSecrets } from '../../../config/sections/webhooks.ts';
import { isNamespace, NAMESPACE_ADVICE } from '../../../core/namespace.ts';
import { secretOfNamespace } from '../../../auth/webhook-secret.ts';
import { HubError } from '../../../std/errors.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';

/** `agenthub auth webhook-secret` */
export function addAuthWebhookSecret(auth: Command, cli: Cli): void {
  const command = auth
    .command('webhook-secret')
    .description(
      "Read a secret of webhooks.secrets from standard input, and print the secret of a tenant's webhooks",
    )
    .argument('<namespace>', 'namespace of the tenant')
    .examples([
      'agenthub auth webhook-secret acme < secret.txt',
      "whsec_…, for the receivers of acme's webhooks",
    ])
    .action(async (namespace: string) => {
      if (!isNamespace(namespace)) {
        const message = `${JSON.stringify(namespace)} is not the namespace of a tenant; ${NAMESPACE_ADVICE}`;
        throw new HubError('invalid', message, { field: 'namespace' });
      }
      const [given, ...others] = webhookSecrets.parse((await text(cli.terminal.stdin)).trim()) ?? [];
      if (given === undefined || others.length > 0)
        throw new HubError(
          'invalid',
          'standard input must have exactly one secret of the broker, such as whsec_…',
        );
      const secret = secretOfNamespace(given, namespace);
      cli.output(command).item({ secret }, { secret });
    });
}

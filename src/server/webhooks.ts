import type { WebhookFormats } from '../api/webhooks/format.ts';
import { systemNetwork } from '../api/webhooks/network.ts';
import type { WebhookSettings } from '../api/webhooks/webhooks.ts';
import { advice } from '../config/kinds.ts';
import { contentLines } from '../config/lines.ts';
import type { Config } from '../config/schema.ts';
import { webhookSecrets } from '../config/sections/webhooks.ts';
import { WatchedFile } from '../config/watched-file.ts';
import { HubError } from '../std/errors.ts';
import type { ReloadParts } from './file-reloads.ts';
import { countingReloads } from './file-reloads.ts';

/**
 * Returns the settings of webhooks, or `undefined` if they are off. The file with secrets is reloaded when it changes.
 *
 * @throws HubError `invalid` if the file can't be read or is not accepted.
 */
export function openWebhooks(
  { secrets, secretsFile: path, ...settings }: Config['webhooks'],
  parts: ReloadParts,
): (WebhookSettings & { close(): void }) | undefined {
  if (settings.allow.length === 0) return undefined;
  const what = `webhooks.secretsFile: the file ${path}`;
  const read = (text: string): readonly string[] => readSecrets(text, secrets, what);
  const file =
    path === undefined ? undefined : new WatchedFile({ path, what, read, ...countingReloads(parts) });
  return {
    ...settings,
    secrets: () => file?.value ?? secrets,
    formats: FORMATS,
    network: systemNetwork,
    close: () => file?.close(),
  };
}

const FORMATS: WebhookFormats = {
  task: async () => (await import('../frontend/http/callback.ts')).callbackFormat,
  'a2a-1.0': async () => (await import('../frontend/a2a/inbound/push-formats.ts')).pushFormat,
  'a2a-0.3': async () => (await import('../frontend/a2a/inbound/push-formats.ts')).legacyPushFormat,
};

/** Returns the secrets of the configuration, and those in the text of a file. */
function readSecrets(text: string, listed: readonly string[], what: string): readonly string[] {
  const fromFile = contentLines(text).flatMap(({ number, content }) => {
    const secrets = webhookSecrets.parse(content);
    if (secrets) return secrets;
    throw new HubError('invalid', `${what}, line ${number} is not accepted; ${advice(webhookSecrets)}`);
  });
  if (listed.length + fromFile.length === 0) throw new HubError('invalid', `${what} has no secret`);
  return [...listed, ...fromFile];
}

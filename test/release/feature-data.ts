import { expect } from '@jest/globals';
import { Admin } from '../../src/client/index.ts';
import { WebhookReceiver } from '../support/clients/webhook-receiver.ts';
import { ADAPTER_FEATURES } from './adapter-features.ts';
import { DEPLOY_FEATURES } from './deploy-features.ts';
import type { Clients, Features, Setting, Stored } from './features.ts';
import { CACHE_BYTES, FEATURES } from './features.ts';
import { JOURNAL_FEATURES } from './journal-features.ts';
import { FEATURES_OF_0_6, FEATURES_OF_0_7, FEATURES_OF_0_8 } from './later-features.ts';
import { poll, RetryingHttpClient, whenAvailable } from './polling.ts';
import { REPLAY_FEATURES } from './replay-features.ts';
import { reportOf } from './report.ts';
import type { BrokerProcess } from './sandbox.ts';
import type { Release, Version } from './versions.ts';

const AGENT = 'feature-user';
/** Not random, because recordings have data that is sealed with it. */
const WEBHOOK_SECRET = `whsec_${Buffer.alloc(32, 'only for tests').toString('base64')}`;

/** The features of a release whose data is in a backup, and needs no indexer. */
export function featuresOf(release: Release): Features {
  const { level } = release;
  return {
    ...FEATURES,
    ...(level >= 4 && JOURNAL_FEATURES),
    ...(level >= 5 && REPLAY_FEATURES),
    ...(level >= 6 && { ...DEPLOY_FEATURES, ...ADAPTER_FEATURES }),
    ...(release.isAtLeast('0.6.0') && FEATURES_OF_0_6),
    ...(release.isAtLeast('0.7.0') && FEATURES_OF_0_7),
    ...(release.isAtLeast('0.8.0') && FEATURES_OF_0_8),
  };
}

/** What a feature has stored in one mailbox, as JSON. */
export interface Entry {
  readonly feature: string;
  readonly to: string;
  readonly memo: unknown;
  /** What the broker that has stored the data has reported about it. */
  readonly report: unknown;
}

/** The data of features from level 3 on, as the SDK of one version stores, reads and continues it. */
export class FeatureData implements Disposable {
  private readonly setting: Omit<Setting, 'to'>;
  private readonly stored: (Entry & { data: Stored<unknown> })[] = [];

  private constructor(setting: Omit<Setting, 'to'>) {
    this.setting = setting;
  }

  /** Starts the receiver of webhooks, which runs until disposal. By default, it has a free port. */
  static async open(version: Version, webhookPort = 0): Promise<FeatureData> {
    const sdk = await version.importSdk();
    const receiver = await new WebhookReceiver().start(webhookPort);
    return new FeatureData({ version, sdk, receiver, webhookSecret: WEBHOOK_SECRET });
  }

  /** The flags that every broker with this data needs. */
  get flags(): string[] {
    return [
      ...['--webhooks-allow', this.setting.receiver.origin, '--webhooks-secrets', WEBHOOK_SECRET],
      ...['--data-cache-bytes', `${CACHE_BYTES}`],
    ];
  }

  /** Everything that is stored, sorted by mailbox. */
  get entries(): Entry[] {
    return this.stored.map(({ data: _, ...entry }) => entry).sort((a, b) => a.to.localeCompare(b.to));
  }

  /** Takes over the {@link entries} of another process, instead of storing the features. */
  load(entries: readonly Entry[], features: Features): void {
    expect(new Set(entries.map(({ feature }) => feature))).toEqual(new Set(Object.keys(features)));
    for (const entry of entries)
      this.stored.push({ ...entry, data: features[entry.feature]!({ ...this.setting, to: entry.to }) });
  }

  /** Stores the data of each feature in `count` mailboxes, and remembers what the broker reports about it. */
  async store(broker: BrokerProcess, features: Features, count: number): Promise<void> {
    await using clients = await this.connect(broker);
    for (let index = 0; index < count; index++) {
      const storing = Object.entries(features).map(async ([feature, describe]) => {
        const to = `${index}-${feature}`;
        const data = describe({ ...this.setting, to });
        const memo = await data.store(clients);
        this.stored.push({ feature, to, data, memo, report: await reportOf(() => data.read(clients, memo)) });
      });
      await Promise.all(storing);
    }
  }

  /** Removes a field from the reports, because an older release can't report it. */
  omit(field: string): void {
    for (const [at, stored] of this.stored.entries()) {
      const json = JSON.stringify(stored.report, (name, value) => (name === field ? undefined : value));
      this.stored[at] = { ...stored, report: JSON.parse(json) };
    }
  }

  /** Checks that a broker reports everything as the release did. The broker may report further fields. */
  async expectIntact(broker: BrokerProcess, only?: Features): Promise<void> {
    await using clients = await this.connect(broker);
    for (const { feature, to, data, memo, report } of this.stored) {
      if (only && !(feature in only)) continue;
      expect({ [to]: await reportOf(() => data.read(clients, memo)) }).toMatchObject({ [to]: report });
    }
  }

  /** Checks that the work continues at a broker. That changes the data. */
  async expectToResume(broker: BrokerProcess, only?: Features): Promise<void> {
    await using clients = await this.connect(broker);
    const resumed = this.stored.filter(({ feature }) => !only || feature in only);
    await Promise.all(resumed.map(({ data, memo }) => data.resume(clients, memo)));
  }

  /** Deletes the tasks, dead letters and results that the features have left. */
  async purge(broker: BrokerProcess): Promise<void> {
    await using clients = await this.connect(broker);
    const { hub } = clients;
    const mailboxes = new Set<string>();
    for (const { mailbox } of await whenAvailable(() => Array.fromAsync(hub.listTasks()))) {
      if (this.stored.some(({ to }) => mailbox.includes(to))) mailboxes.add(mailbox);
    }
    // Last, because a purged task leaves a result.
    for (const mailbox of [...mailboxes, `reply:${AGENT}`])
      await whenAvailable(() => hub.call(Admin.method.purgeMailbox, { mailbox }));
  }

  [Symbol.dispose](): void {
    this.setting.receiver.close();
  }

  private async connect({ grpc, http }: BrokerProcess): Promise<Clients & AsyncDisposable> {
    const hub = await this.setting.version.connect(grpc, AGENT);
    const port = Number(new URL(`http://${http}`).port);
    return { hub, http: new RetryingHttpClient(port), [Symbol.asyncDispose]: () => hub.close() };
  }
}

/** Resolves when a broker has written payloads to packs. */
export function untilOffloaded({ http }: BrokerProcess): Promise<void> {
  return poll(async () => {
    const metrics = await (await fetch(`http://${http}/metrics`)).text();
    return /^agenthub_offload_bytes_total\{action="written"\} [1-9]/m.test(metrics);
  });
}

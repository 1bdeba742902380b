import { expect } from '@jest/globals';
import { Admin } from '../../src/client/index.ts';
import { WebhookReceiver, webhookSecret } from '../support/clients/webhook-receiver.ts';
import type { Clients, Feature, Stored } from './features.ts';
import { CACHE_BYTES, FEATURES } from './features.ts';
import { JOURNAL_FEATURES } from './journal-features.ts';
import { poll, RetryingHttpClient, whenAvailable } from './polling.ts';
import type { BrokerProcess } from './sandbox.ts';
import type { Release, Version } from './versions.ts';

const AGENT = 'feature-user';

type Features = Readonly<Record<string, Feature>>;

/** The features of a release whose data is in a backup, and needs no indexer. */
export function featuresOf({ level }: Release): Features {
  return { ...FEATURES, ...(level >= 4 && JOURNAL_FEATURES) };
}

/** The data of features from level 3 on, as the SDK of a release stores, reads and continues it. */
export class FeatureData implements Disposable {
  private readonly release: Version;
  private readonly receiver: WebhookReceiver;
  private readonly webhookSecret = webhookSecret();
  private readonly stored: { feature: string; to: string; data: Stored; report: unknown }[] = [];

  private constructor(release: Version, receiver: WebhookReceiver) {
    this.release = release;
    this.receiver = receiver;
  }

  /** Starts the receiver of webhooks, which runs until disposal. */
  static async open(release: Version): Promise<FeatureData> {
    return new FeatureData(release, await new WebhookReceiver().start());
  }

  /** The flags that every broker with this data needs. */
  get flags(): string[] {
    return [
      ...['--webhooks-allow', this.receiver.origin, '--webhooks-secrets', this.webhookSecret],
      ...['--data-cache-bytes', `${CACHE_BYTES}`],
    ];
  }

  /** Stores the data of each feature in `count` mailboxes, and remembers what the broker reports about it. */
  async store(broker: BrokerProcess, features: Features, count: number): Promise<void> {
    await using clients = await this.connect(broker);
    const setting = {
      sdk: await this.release.importSdk(),
      receiver: this.receiver,
      webhookSecret: this.webhookSecret,
    };
    for (let index = 0; index < count; index++) {
      const storing = Object.entries(features).map(async ([feature, store]) => {
        const to = `${index}-${feature}`;
        const data = await store(clients, { ...setting, to });
        this.stored.push({ feature, to, data, report: await whenAvailable(() => data.read(clients)) });
      });
      await Promise.all(storing);
    }
  }

  /** Checks that a broker reports everything as the release did. The broker may report further fields. */
  async expectIntact(broker: BrokerProcess, only?: Features): Promise<void> {
    await using clients = await this.connect(broker);
    for (const { feature, to, data, report } of this.stored) {
      if (only && !(feature in only)) continue;
      expect({ [to]: await whenAvailable(() => data.read(clients)) }).toMatchObject({ [to]: report });
    }
  }

  /** Checks that the work continues at a broker. That changes the data. */
  async expectToResume(broker: BrokerProcess, only?: Features): Promise<void> {
    await using clients = await this.connect(broker);
    const resumed = this.stored.filter(({ feature }) => !only || feature in only);
    await Promise.all(resumed.map(({ data }) => data.resume(clients)));
  }

  /** Deletes the tasks, dead letters and results that the features have left. */
  async purge(broker: BrokerProcess): Promise<void> {
    await using clients = await this.connect(broker);
    const { hub } = clients;
    const mailboxes = new Set([`reply:${AGENT}`]);
    for (const { mailbox } of await whenAvailable(() => Array.fromAsync(hub.listTasks()))) {
      if (this.stored.some(({ to }) => mailbox.includes(to))) mailboxes.add(mailbox);
    }
    for (const mailbox of mailboxes)
      await whenAvailable(() => hub.call(Admin.method.purgeMailbox, { mailbox }));
  }

  [Symbol.dispose](): void {
    this.receiver.close();
  }

  private async connect({ grpc, http }: BrokerProcess): Promise<Clients & AsyncDisposable> {
    const hub = await this.release.connect(grpc, AGENT);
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

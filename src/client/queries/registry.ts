import type { DescMessage, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { noBrokerMessage } from '../../core/placement/pools.ts';
import { toHubError, unless } from '../../std/errors.ts';
import type { Card } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import { Registry } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import type { AgentCard } from './card.ts';
import { agentCardOf } from './card.ts';
import type { UnaryMethod } from '../connection/link.ts';
import type { Logger } from '../base/logger.ts';
import type { Session } from '../session/session.ts';

/** Calls the broker's registry. */
export class RegistryClient {
  private readonly session: Session;
  private readonly logger: Logger;
  private readonly callMs: number;

  constructor(session: Session, { logger, callMs }: { readonly logger: Logger; readonly callMs: number }) {
    this.session = session;
    this.logger = logger;
    this.callMs = callMs;
  }

  /**
   * Stores the card of a worker that is about to attach. A failure of the registry must not stop work, and is logged.
   *
   * @throws HubError `invalid` or `permission`; any other if the session has ended.
   */
  async register(mailbox: string, card: Card): Promise<void> {
    try {
      await this.call(Registry.method.putCard, { mailbox, card });
    } catch (error) {
      const { code, message } = toHubError(error);
      if (code === 'invalid' || code === 'permission' || this.session.state === 'closed') throw error;
      this.logger.warn({ mailbox, code }, `the worker starts without storing its card: ${message}`);
    }
  }

  async *list(prefix: string): AsyncGenerator<AgentCard, undefined, undefined> {
    let pageToken = '';
    do {
      const page = await this.call(Registry.method.listCards, { prefix, pageToken });
      const pools = page.missingPools;
      if (pools.length > 0) {
        const why = pools.map(noBrokerMessage).join('; ');
        this.logger.warn({ pools }, `some workers and tasks are not counted: ${why}`);
      }
      for (const view of page.views) yield agentCardOf(view);
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
  }

  async get(mailbox: string): Promise<AgentCard | undefined> {
    const found = await unless(['not_found'], this.call(Registry.method.getCard, { mailbox }));
    return found?.view && agentCardOf(found.view);
  }

  async delete(mailbox: string): Promise<boolean> {
    return (await this.call(Registry.method.deleteCard, { mailbox })).deleted;
  }

  private call<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>> {
    return this.session.call(method, create(method.input, request), this.callMs);
  }
}

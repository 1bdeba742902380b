import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import type { MailboxCounts } from '../../broker/queries/mailboxes/counts.ts';
import { Page } from '../../broker/queries/page.ts';
import { bareName, namespaceOf } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { milliseconds } from '../../wire/codec/milliseconds.ts';
import type { StoredCard } from '../../wire/documents/card-document.ts';
import type * as pb from '../../wire/gen/agenthub/v1/registry_pb.ts';
import {
  CardSchema,
  DeleteCardResponseSchema,
  GetCardResponseSchema,
  ListCardsResponseSchema,
  PutCardResponseSchema,
} from '../../wire/gen/agenthub/v1/registry_pb.ts';
import { hideUnlessReadable } from '../hidden-fields.ts';
import { checkCard, checkCardMailbox, maySeeCard } from './card-checks.ts';
import type { CachedCard, CardStore } from './card-store.ts';
import type { KnownMailboxes } from './known-mailboxes.ts';

/** A page ends when its cards have this many bytes. */
const PAGE_BYTES = 1024 * 1024;

/** The operations of `agenthub.v1.Registry` for one caller; `registry.proto` documents each. Every change is audited. */
export class RegistryClient {
  readonly #services: RegistryServices;
  readonly #caller: Caller;

  constructor(services: RegistryServices, caller: Caller) {
    this.#services = services;
    this.#caller = caller;
  }

  put(request: pb.PutCardRequest): Promise<pb.PutCardResponse> {
    const caller = this.#caller;
    return caller.names.call(request, async ({ mailbox, card }) => {
      checkCardMailbox(mailbox);
      caller.require({ verb: 'work', resource: mailbox }, 'mailbox');
      checkCard(card);
      const { cards } = this.#services;
      // Each replica of a worker puts the same card when it starts.
      if (!(await cards.has(mailbox, card)))
        await caller.audited('putCard', bareName(mailbox), () => cards.put(mailbox, card, caller.tenant));
      return create(PutCardResponseSchema);
    });
  }

  get(request: pb.GetCardRequest): Promise<pb.GetCardResponse> {
    return this.#caller.names.call(request, async ({ mailbox }) => {
      checkCardMailbox(mailbox);
      if (!this.#maySee(mailbox)) this.#caller.require({ verb: 'read', resource: mailbox }, 'mailbox');
      const { cards } = this.#services;
      const stored = await cards.get(mailbox);
      if (!stored) throw new HubError('not_found', `${mailbox} has no card`);
      const { views } = await this.#viewsOf([stored]);
      return create(GetCardResponseSchema, { view: views[0]! });
    });
  }

  /**
   * Returns the card of a mailbox, an empty card if the mailbox has none but is in use, and otherwise undefined. This is
   * cheap enough for every publish. Authorized like {@link get}.
   */
  async describe(name: string): Promise<pb.Card | undefined> {
    const { names } = this.#caller;
    const { known, cards } = this.#services;
    try {
      const mailbox = names.qualify(name, 'mailbox');
      checkCardMailbox(mailbox);
      if (!this.#maySee(mailbox)) this.#caller.require({ verb: 'read', resource: mailbox }, 'mailbox');
      const stored =
        (await cards.cached(mailbox)) ?? (known.wasInUse(mailbox) ? undefined : await cards.get(mailbox));
      if (stored) return stored.card;
      return known.wasInUse(mailbox) || (await known.isInUse(mailbox)) ? create(CardSchema) : undefined;
    } catch (error) {
      throw names.error(error);
    }
  }

  list(request: pb.ListCardsRequest): Promise<pb.ListCardsResponse> {
    const { names } = this.#caller;
    return names.call(request, async () => {
      const { cards } = this.#services;
      const visible = (await cards.all()).filter(
        ({ mailbox }) =>
          namespaceOf(mailbox) === names.namespace &&
          bareName(mailbox).startsWith(request.prefix) &&
          this.#maySee(mailbox),
      );
      const { items, nextPageToken } = pageOf(visible, request);
      return create(ListCardsResponseSchema, { ...(await this.#viewsOf(items)), nextPageToken });
    });
  }

  delete(request: pb.DeleteCardRequest): Promise<pb.DeleteCardResponse> {
    const caller = this.#caller;
    return caller.names.call(request, async ({ mailbox }) => {
      checkCardMailbox(mailbox);
      if (!caller.permissions.may({ verb: 'manage', resource: mailbox }))
        caller.require({ verb: 'work', resource: mailbox }, 'mailbox');
      const { cards } = this.#services;
      const deleted = await caller.audited('deleteCard', bareName(mailbox), () => cards.delete(mailbox));
      return create(DeleteCardResponseSchema, { deleted });
    });
  }

  #maySee(mailbox: string): boolean {
    return maySeeCard(this.#caller.permissions, mailbox);
  }

  async #viewsOf(
    cards: readonly StoredCard[],
  ): Promise<Pick<pb.ListCardsResponse, 'views' | 'missingPools'>> {
    const { views, missingPools } = await this.#services.counts.of(cards.map(({ mailbox }) => mailbox));
    const visible = hideUnlessReadable(this.#caller, views, { setAsideWorkers: 0 });
    return {
      views: cards.map(({ card, updatedAtMs }, index) => ({
        ...visible[index]!,
        card,
        updatedAtMs: milliseconds(updatedAtMs),
      })),
      missingPools,
    };
  }
}

/** What all registry clients of a broker share. */
export interface RegistryServices {
  readonly broker: Pick<Broker, 'cluster'>;
  readonly clock: Clock;
  readonly cards: CardStore;
  readonly counts: MailboxCounts;
  readonly known: KnownMailboxes;
}

/** The requested page, or a shorter one if its cards exceed {@link PAGE_BYTES}. */
function pageOf(
  cards: readonly CachedCard[],
  request: Pick<pb.ListCardsRequest, 'pageSize' | 'pageToken'>,
): ReturnType<Page<CachedCard>['finish']> {
  const page = new Page<CachedCard>(request);
  for (const card of cards) page.offer(bareName(card.mailbox), () => card);
  const full = page.finish();
  let total = 0;
  const fitting = full.items.findIndex(({ bytes }) => (total += bytes) > PAGE_BYTES);
  return fitting > 0 ? pageOf(full.items, { ...request, pageSize: fitting }) : full;
}

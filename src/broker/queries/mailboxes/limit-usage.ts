import { create } from '@bufbuild/protobuf';
import { formatLimit } from '../../../config/throttle.ts';
import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { DEFAULT_NAMESPACE } from '../../../core/namespace.ts';
import type { Throttles } from '../../../core/throttles.ts';
import { sharedName } from '../../../core/throttles.ts';
import { promised } from '../../../std/done.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type { MailboxView } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { LimitUsageSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { OwnerView } from '../../owner/view.ts';
import type { SharedLimits } from '../../shards/shared-limits.ts';

type Controls = Pick<MailboxView, 'paused' | 'limits' | 'usage' | 'heldUntilMs'>;

/** The pause, the hold and the limits of a mailbox. Of a shared limit, its owner knows only the mailbox's own usage. */
export function controlsOf(
  { queues }: OwnerView,
  throttles: Throttles,
  mailbox: string,
  now: number,
): Controls {
  // A glob may match a mailbox of dead letters, which are never delivered anyway.
  const found = sourceMailbox(mailbox) === mailbox ? throttles.of(mailbox) : undefined;
  const gate = queues.throttling.existingGate(mailbox);
  const limits = new Map(found?.limits.map((limit) => [formatLimit(limit), limit]));
  const heldMs = gate?.heldMs ?? 0;
  return {
    paused: found?.paused ?? false,
    limits: [...limits.keys()],
    usage: [...limits].map(([text, limit]) =>
      create(LimitUsageSchema, {
        limit: text,
        used: BigInt(gate?.usageOf(limit) ?? 0),
        max: BigInt(limit.max),
      }),
    ),
    heldUntilMs: heldMs > 0 ? milliseconds(now + heldMs) : 0n,
  };
}

interface UsageBroker {
  readonly sharedLimits: SharedLimits;
  readonly throttles: () => Throttles;
}

/**
 * Raises the usage of each shared limit to that of all its mailboxes, as far as it can be found out. All namespaces
 * share a configured limit, so only the default namespace learns its total.
 */
export async function addSharedUsage(
  broker: UsageBroker,
  namespace: string,
  views: readonly MailboxView[],
): Promise<void> {
  const throttles = broker.throttles();
  const entries = views.flatMap(({ mailbox, usage }) =>
    (throttles.of(mailbox)?.limits ?? []).flatMap((limit) => {
      if (
        limit.shared === undefined ||
        limit.isPerKey ||
        (limit.namespace ?? DEFAULT_NAMESPACE) !== namespace
      )
        return [];
      const entry = usage.find((one) => one.limit === formatLimit(limit));
      return entry ? [{ name: sharedName(limit), entry }] : [];
    }),
  );
  await Promise.allSettled(
    [...Map.groupBy(entries, ({ name }) => name)].map(async ([name, users]) => {
      const total = BigInt(await promised<number>((done) => broker.sharedLimits.usage(name, done)));
      for (const { entry } of users) if (total > entry.used) entry.used = total;
    }),
  );
}

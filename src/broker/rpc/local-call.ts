import type { Done } from '../../std/done.ts';
import { toHubError } from '../../std/errors.ts';
import type { Owner } from '../owner/owner.ts';
import type { CallContext } from './call-context.ts';
import type { PendingCall } from './pending-calls.ts';
import { outcomeUnknown } from './unavailable.ts';

/** Handles an RPC at the local owners of its shards. `done` is called once. */
export type ShardRpcHandler<Request, Response> = (
  request: Request,
  owners: readonly [Owner, ...Owner[]],
  done: Done<Response>,
) => void;

/** The shards that a broker has covered, and its response if there are any. */
export interface ShardResponse<Response> {
  readonly covered: readonly number[];
  readonly response: Response | undefined;
}

/** The local execution of an RPC for some shards. Valid only if this broker serves them throughout. */
export class LocalCall implements PendingCall {
  private readonly context: CallContext;
  private readonly idempotent: boolean;
  private served: readonly Owner[] = [];
  private lost = (): void => {};

  constructor(context: CallContext, idempotent: boolean) {
    this.context = context;
    this.idempotent = idempotent;
  }

  run<Request, Response>(
    request: Request,
    shards: readonly number[],
    handler: ShardRpcHandler<Request, Response>,
    done: Done<ShardResponse<Response>>,
  ): void {
    const { context, idempotent } = this;
    const { shards: local } = context;
    const nothing = { covered: [], response: undefined };
    this.served = shards.flatMap((shard) => local.owner(shard) ?? []);
    if (!hasItems(this.served)) return done(undefined, nothing);
    const covered = this.served.map(({ shard }) => shard);
    let open = true;
    const close = (): boolean => {
      const was = open;
      open = false;
      context.pending.unwatch(this);
      return was;
    };
    this.lost = () => {
      if (!close()) return;
      if (idempotent) done(undefined, nothing);
      else done(outcomeUnknown(`shard ${covered[0]} was taken over meanwhile`), undefined);
    };
    try {
      handler(request, this.served, (error, response) => {
        if (!close()) return;
        if (error) done(error, undefined);
        else if (idempotent && !this.serves()) done(undefined, nothing);
        else done(undefined, { covered, response });
      });
    } catch (error) {
      if (close()) done(toHubError(error), undefined);
    }
    if (open) context.pending.watch(this);
  }

  tick(): void {
    if (!this.serves()) this.lost();
  }

  private serves(): boolean {
    const { shards } = this.context;
    return this.served.every((owner) => shards.owner(owner.shard) === owner);
  }
}

function hasItems<T>(list: readonly T[]): list is readonly [T, ...T[]] {
  return list.length > 0;
}

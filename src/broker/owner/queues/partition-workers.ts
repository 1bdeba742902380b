import type { Backlog } from '../../../core/lending/backlog.ts';
import { isOutdated } from '../../../core/lending/backlog.ts';
import type { Share } from '../../../core/lending/shared-window.ts';
import type { Balance } from '../../../core/shard/subscription.ts';
import { Subscriptions } from '../../../core/shard/subscription.ts';
import type { Consumer } from './consumer.ts';
import type { BorrowingPartition, LendingGateway, RemoteLender, Request } from './borrower.ts';
import { Borrower, GROUP_MAILBOX } from './borrower.ts';

/** The maximum number of requests of a partition that wait for their responses. */
const MAX_AWAITED = 16;
/** A slow task goes to a remote worker whose load is at most this share of a local worker's load. */
const PROBE_SHARE = 1 / 2;
/** With more ready tasks than this, no task waits for a response from the worker that had its key. */
const MAX_DELAYED_BY_AFFINITY = 16;

type Member = Borrower<Consumer>;

/** Which workers may get a task; `undefined` if all may. */
export type Eligible = ((worker: Consumer) => boolean) | undefined;

/** Options of {@link PartitionWorkers}. */
export interface PartitionWorkersOptions {
  readonly shard: number;
  readonly name: string;
  readonly balance: Balance;
  /** The number of tasks that may be delivered now. */
  readonly waiting: () => number;
  /** The current backlog; `undefined` if no task is ready. */
  readonly backlog: () => Backlog | undefined;
  /** Whether the worker's session can accept a delivery. If not, {@link PartitionWorkers.resume} follows later. */
  readonly isReady: (worker: Consumer) => boolean;
  /** Dispatches the partition after a response. Returns false if the shard can't deliver now. */
  readonly answered: (worker: Consumer) => boolean;
}

/** The workers of this broker, or those of all other brokers. */
interface Group {
  /** Its rotation has the workers without a request. */
  readonly workers: Subscriptions<Member>;
  /** The number of workers whose request is not queued. */
  open: number;
}

/**
 * The workers of one partition that have shared windows. Borrows their credit: at once from local workers, and by a request
 * from remote ones. A loan lasts for one dispatch, so that no credit rests here while another partition needs it.
 *
 * A full worker queues the request, and is not asked again until it has responded. So the cost of a task does not grow with the
 * number of workers.
 */
export class PartitionWorkers implements BorrowingPartition<Consumer> {
  private readonly options: PartitionWorkersOptions;
  private readonly local: Group;
  private readonly remote: Group = { workers: new Subscriptions('round-robin'), open: 0 };
  private readonly loans = new Set<Member>();
  /** The number of requests at each gateway that has any. */
  private readonly gateways = new Map<LendingGateway, number>();
  private announced: Backlog | undefined;
  /** The number of requests that wait for their responses, and the sum of their sizes. */
  private awaited = 0;
  private expected = 0;
  /** The number of full workers since the last loan. Each one allows another parallel request. */
  private misses = 0;
  /** How many tasks may go to slow local workers, because remote ones were not much less loaded. */
  private declined = 0;

  constructor(options: PartitionWorkersOptions) {
    this.options = options;
    this.local = { workers: new Subscriptions(options.balance), open: 0 };
  }

  get isEmpty(): boolean {
    return !this.local.workers.hasWorkers(GROUP_MAILBOX) && !this.remote.workers.hasWorkers(GROUP_MAILBOX);
  }

  /** Whether a response is outstanding. The partition is dispatched again when it arrives. */
  get isAwaiting(): boolean {
    return this.awaited > 0;
  }

  /** Whether some worker may have credit. */
  get hasCandidate(): boolean {
    return (
      this.local.workers.hasFreeWorker(GROUP_MAILBOX) || this.remote.workers.hasFreeWorker(GROUP_MAILBOX)
    );
  }

  get backlog(): Backlog | undefined {
    return this.options.backlog();
  }

  /** Adds a worker, and reports the leases that it already holds. */
  add(consumer: Consumer, lender: Share | RemoteLender): void {
    const group = 'gateway' in lender ? this.remote : this.local;
    const borrower = (consumer.borrower = new Borrower(group.workers.nextId(), consumer, lender, this));
    group.workers.add(borrower);
    group.open++;
    borrower.share?.connect(borrower);
    borrower.report();
  }

  /** Removes a worker without a report, because its gateway cancels the loan and the request by itself. */
  remove(borrower: Member): void {
    const group = this.groupOf(borrower);
    this.setRequest(borrower, 'none');
    group.workers.remove(borrower);
    group.open--;
    this.loans.delete(borrower);
    borrower.consumer.borrower = undefined;
  }

  /** Call when the worker's session can accept deliveries again. */
  resume(borrower: Member): void {
    this.groupOf(borrower).workers.credited(borrower);
  }

  /** Whether some worker that may have credit accepts the type and is `eligible`. */
  hasCandidateFor(type: string, eligible: Eligible): boolean {
    const fits = forBorrowers(eligible);
    return [this.local, this.remote].some(({ workers }) =>
      workers.hasFreeWorkerFor(GROUP_MAILBOX, type, fits),
    );
  }

  /** Returns a local worker with a loan for the next task. Otherwise requests credit for the ready tasks, if that is possible. */
  choose(type: string, eligible: Eligible, now: number): Consumer | undefined {
    const fits = forBorrowers(eligible);
    const waiting = this.options.waiting();
    for (;;) {
      const local = this.local.workers.choose(GROUP_MAILBOX, type, this.hasCreditOrQueue, fits);
      const window = local?.share!.window;
      const isAvailable = local !== undefined && !window!.isContested;
      if (isAvailable && (window!.keepsUp(now) || this.useDeclined())) return this.take(local);
      if (this.awaited >= MAX_AWAITED || this.expected >= waiting + this.misses) return undefined;
      if (local && !isAvailable) {
        this.ask(local, Math.ceil(waiting / this.local.open));
        continue;
      }
      const remote = this.remote.workers.choose(GROUP_MAILBOX, type, this.isReady, fits);
      if (!remote) return local && this.take(local);
      const wanted = Math.ceil(waiting / (this.local.open + this.remote.open));
      this.ask(remote, wanted, window && PROBE_SHARE * window.load);
    }
  }

  /** Like {@link choose}, for the worker that had the task's key last. Returns `wait` if the task should wait for its response. */
  prefer(borrower: Member): Consumer | 'wait' | undefined {
    if (borrower.request === 'queued' || !this.isReady(borrower)) return undefined;
    const window = borrower.share?.window;
    if (window?.free === 0) return undefined;
    if (window && !window.isContested) return this.take(borrower);
    if (this.options.waiting() > MAX_DELAYED_BY_AFFINITY) return undefined;
    if (!borrower.isAwaited) this.ask(borrower, 1);
    return 'wait';
  }

  lent(borrower: Member, count: number, isQueued: boolean): void {
    if (borrower.consumer.borrower !== borrower) return;
    if (count > 0) {
      borrower.borrow(count);
      this.loans.add(borrower);
      this.misses = 0;
    } else if (borrower.request === 'probe') this.declined += borrower.wanted;
    else if (borrower.request === 'asked') this.misses++;
    // The response may have crossed the withdrawal of the request.
    this.setRequest(borrower, isQueued && borrower.request !== 'none' ? 'queued' : 'none', borrower.wanted);
    if (!this.options.answered(borrower.consumer)) this.dispatched();
  }

  /**
   * Call after each dispatch of the partition. Repays the loans, and tells the gateways about the backlog. A dispatch that
   * `continuesSoon` keeps the loans that are not used up, because the partition would otherwise lose its turn each time.
   */
  dispatched(continuesSoon = false): void {
    const waiting = this.options.waiting();
    if (waiting === 0) this.misses = this.declined = 0;
    if (this.gateways.size > 0) this.announce();
    if (this.loans.size === 0) return;
    for (const borrower of this.loans) {
      if (continuesSoon && borrower.loan > 0) continue;
      const wanted = borrower.loan > 0 ? 0 : this.queuedSize(borrower, waiting);
      if (borrower.request === 'queued') this.setRequest(borrower, wanted > 0 ? 'queued' : 'none', wanted);
      borrower.repay();
      this.loans.delete(borrower);
    }
  }

  private readonly isReady = ({ consumer }: Member): boolean => this.options.isReady(consumer);

  /** Whether a local worker has credit. Queues a request if its window is full. */
  private readonly hasCreditOrQueue = (borrower: Member): boolean => {
    if (!this.isReady(borrower)) return false;
    const share = borrower.share!;
    if (share.window.free > 0) return true;
    this.setRequest(borrower, 'queued', this.queuedSize(borrower, this.options.waiting()));
    share.queue(borrower.wanted);
    return false;
  };

  private queuedSize(borrower: Member, waiting: number): number {
    return Math.ceil(waiting / this.groupOf(borrower).workers.workers(GROUP_MAILBOX).length);
  }

  private useDeclined(): boolean {
    if (this.declined === 0) return false;
    this.declined--;
    return true;
  }

  private take(borrower: Member): Consumer {
    borrower.share!.take();
    borrower.borrow(1);
    this.loans.add(borrower);
    return borrower.consumer;
  }

  private ask(borrower: Member, wanted: number, maxLoad = Infinity): void {
    const { lender } = borrower;
    if ('gateway' in lender) {
      this.announce();
      this.tell(lender.gateway, this.announced);
    }
    this.setRequest(borrower, maxLoad === Infinity ? 'asked' : 'probe', wanted);
    lender.ask(wanted, maxLoad);
  }

  private announce(): void {
    const { backlog } = this;
    if (!isOutdated(this.announced, backlog)) return;
    this.announced = backlog;
    for (const gateway of this.gateways.keys()) this.tell(gateway, backlog);
  }

  private tell(gateway: LendingGateway, backlog: Backlog | undefined): void {
    gateway.backlog(this.options.shard, this.options.name, backlog);
  }

  /** Changes the request of a worker, and all sums over requests. */
  private setRequest(borrower: Member, request: Request, wanted = 0): void {
    const { lender, request: former } = borrower;
    this.countRequest(borrower, -1);
    borrower.request = request;
    borrower.wanted = request === 'none' ? 0 : wanted;
    this.countRequest(borrower, 1);
    if (request === 'none') this.resume(borrower);
    if (!('gateway' in lender) || (former === 'none') === (request === 'none')) return;
    const { gateway } = lender;
    const requests = (this.gateways.get(gateway) ?? 0) + (request === 'none' ? -1 : 1);
    if (requests > 0) return void this.gateways.set(gateway, requests);
    this.gateways.delete(gateway);
    if (this.announced) this.tell(gateway, undefined);
  }

  private countRequest(borrower: Member, sign: number): void {
    if (borrower.request === 'queued') this.groupOf(borrower).open -= sign;
    if (!borrower.isAwaited) return;
    this.awaited += sign;
    this.expected += sign * borrower.wanted;
  }

  private groupOf({ isLocal }: Member): Group {
    return isLocal ? this.local : this.remote;
  }
}

function forBorrowers(eligible: Eligible): ((borrower: Member) => boolean) | undefined {
  return eligible && (({ consumer }) => eligible(consumer));
}

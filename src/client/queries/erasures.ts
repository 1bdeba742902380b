import type { MessageInitShape } from '@bufbuild/protobuf';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type * as pb from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { erasureNames } from '../../wire/native/erasure.ts';
import {
  checkOptionNames,
  checkSignal,
  enumNumber,
  invalidField,
  name,
  optionNames,
} from '../base/checks.ts';
import type { UnaryCaller } from '../connection/mailbox-hints.ts';
import { isTemporary } from '../tasks/failures.ts';
import type { TaskAddress } from '../tasks/task-address.ts';
import { taskRefOf } from '../tasks/task-address.ts';

/** The tasks to erase: one task, a conversation, or all tasks that have a header with exactly this value. */
export type ErasureSelector =
  | { readonly task: TaskAddress }
  | { readonly contextId: string }
  | { readonly header: { readonly name: string; readonly value: string } };

/** What a caller can wait for. */
export const ERASURE_STAGES = ['started', 'deleted', 'done'] as const;

/** Options of `Hub.waitForErasure`. */
export interface ErasureWaitOptions {
  /** `started`: the erasure is durable. `deleted`: no API returns the data. `done`: its bytes are gone, unless it has warnings. */
  readonly until?: (typeof ERASURE_STAGES)[number] | undefined;
  /** Ends the wait, but not the erasure. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of `Hub.erase`. */
export interface EraseOptions extends ErasureWaitOptions {
  /** Only count the tasks. */
  readonly dryRun?: boolean | undefined;
}

/** The status of an erasure. Times are Unix milliseconds. */
export interface Erasure {
  readonly id: string;
  /** The principal that started it. */
  readonly requestedBy: string;
  /** The kind of its selector, whose values are not stored. */
  readonly selects: 'task' | 'conversation' | 'header' | 'unknown';
  readonly dryRun: boolean;
  /**
   * - `deleting`: the tasks are being found, cancelled and deleted. A dry run only finds them, and then is `done`.
   * - `scrubbing`: no API returns the data, and its bytes are being removed from the files.
   */
  readonly state: 'deleting' | 'scrubbing' | 'done' | 'unknown';
  /** The tasks that were found so far, including descendants. */
  readonly tasks: number;
  /** How many of them were unfinished. */
  readonly unfinished: number;
  readonly createdAtMs: number;
  /** When it should be done. */
  readonly dueAtMs: number;
  /** Since when no API returns the data. */
  readonly deletedAtMs: number | undefined;
  readonly doneAtMs: number | undefined;
  /** What it waits for, or why its last step has failed, which is retried; otherwise ''. */
  readonly waitingFor: string;
  /** Why data may remain, for example because no task matched. Read them before you report the erasure as complete. */
  readonly warnings: readonly string[];
  /** The kinds of copies that no erasure removes, such as backups. */
  readonly outOfReach?: readonly string[];
}

/** Called before each pause of a wait, with the last status, and with the error if the last poll has failed. */
type WaitListener = (erasure: Erasure, error: HubError | undefined) => void;

const SELECTORS: ReadonlySet<string> = new Set(['task', 'contextId', 'header']);
const HEADER: ReadonlySet<string> = new Set(['name', 'value']);
const WAIT_OPTIONS = optionNames<ErasureWaitOptions>({ until: true, signal: true });
const ERASE_OPTIONS: ReadonlySet<string> = new Set(['dryRun', ...WAIT_OPTIONS]);

/** The pause between two polls doubles from the first to the second value, in milliseconds. */
const FIRST_POLL_MS = 50;
const MAX_POLL_MS = 1_000;

/** Starts erasures and polls their status. `Hub` documents the methods. */
export class ErasureClient {
  private readonly broker: UnaryCaller;
  private readonly clock: Clock;
  private readonly onWait: WaitListener | undefined;

  constructor(broker: UnaryCaller, clock: Clock, onWait?: WaitListener) {
    this.broker = broker;
    this.clock = clock;
    this.onWait = onWait;
  }

  async erase(selector: ErasureSelector, options: EraseOptions): Promise<Erasure> {
    checkWaitOptions(options, ERASE_OPTIONS);
    const { dryRun = false, until = 'deleted', signal } = options;
    if (typeof dryRun !== 'boolean') throw invalidField('dryRun', 'must be true or false');
    const request = { selector: selectorOf(selector), dryRun };
    if (signal?.aborted) throw new HubError('cancelled', 'the erasure was aborted before it started');
    const { erasure } = await this.broker.call(Admin.method.eraseTasks, request);
    return this.poll(erasureOf(erasure!), { ...options, until });
  }

  async wait(id: string, options: ErasureWaitOptions): Promise<Erasure> {
    checkWaitOptions(options, WAIT_OPTIONS);
    return this.poll(await this.get(id), options);
  }

  async get(id: string): Promise<Erasure> {
    const request = { id: name(id, 'id') };
    const { erasure } = await this.broker.call(Admin.method.getErasure, request);
    return erasureOf(erasure!);
  }

  async list(): Promise<Erasure[]> {
    const { erasures } = await this.broker.call(Admin.method.listErasures, {});
    return erasures.map(erasureOf);
  }

  private async poll(first: Erasure, { until = 'done', signal }: ErasureWaitOptions): Promise<Erasure> {
    let erasure = first;
    let failure: HubError | undefined;
    for (
      let pauseMs = FIRST_POLL_MS;
      !hasReached(erasure, until);
      pauseMs = Math.min(2 * pauseMs, MAX_POLL_MS)
    ) {
      this.onWait?.(erasure, failure);
      await sleep(this.clock, pauseMs, signal);
      if (signal?.aborted) {
        const message = `the wait was aborted, but erasure ${erasure.id} continues`;
        throw new HubError('cancelled', message, { cause: signal.reason });
      }
      try {
        erasure = await this.get(erasure.id);
        failure = undefined;
      } catch (error) {
        failure = toHubError(error);
        // The erasure outlives a restart of its broker.
        if (!isTemporary(failure)) throw error;
      }
    }
    return erasure;
  }
}

function hasReached({ state }: Erasure, stage: (typeof ERASURE_STAGES)[number]): boolean {
  return stage === 'started' || state === 'done' || (stage === 'deleted' && state === 'scrubbing');
}

function checkWaitOptions(options: ErasureWaitOptions, known: ReadonlySet<string>): void {
  checkOptionNames(options, known);
  enumNumber(ERASURE_STAGES, options.until, 'until');
  checkSignal(options.signal, 'signal');
}

function selectorOf(
  selector: ErasureSelector,
): NonNullable<MessageInitShape<typeof pb.EraseTasksRequestSchema>['selector']> {
  // `checkOptionNames` would quote anything but an object, such as the id of a conversation.
  if (typeof selector !== 'object' || selector === null || Object.keys(selector).length !== 1)
    throw invalidField('selector', 'must be an object with exactly one of task, contextId and header');
  checkOptionNames(selector, SELECTORS, 'selector');
  if ('contextId' in selector) return { case: 'contextId', value: name(selector.contextId, 'contextId') };
  if ('task' in selector) return { case: 'task', value: taskRefOf(selector.task, 'task.') };
  const { header } = selector;
  if (typeof header !== 'object' || header === null)
    throw invalidField('header', "must be an object, such as { name: 'user', value }");
  checkOptionNames(header, HEADER, 'header');
  return {
    case: 'header',
    value: { name: name(header.name, 'header.name'), value: name(header.value, 'header.value') },
  };
}

function erasureOf(erasure: pb.Erasure): Erasure {
  const { id, requestedBy, dryRun, waitingFor, warnings, outOfReach } = erasure;
  return {
    id,
    requestedBy,
    ...erasureNames(erasure),
    dryRun,
    tasks: Number(erasure.tasks),
    unfinished: Number(erasure.unfinished),
    createdAtMs: Number(erasure.createdAtMs),
    dueAtMs: Number(erasure.dueAtMs),
    deletedAtMs: Number(erasure.deletedAtMs) || undefined,
    doneAtMs: Number(erasure.doneAtMs) || undefined,
    waitingFor,
    warnings,
    outOfReach,
  };
}

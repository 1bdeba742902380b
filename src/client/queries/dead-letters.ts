import { groupOfFairnessKey } from '../../core/dead-letter-group.ts';
import { deadMailbox } from '../../core/mailbox-name.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  checkList,
  checkOptionNames,
  count,
  invalidField,
  name,
  optionNames,
  requiredName,
} from '../base/checks.ts';
import type { UnaryCaller } from '../connection/mailbox-hints.ts';

/** The ids of dead letters, or `'all'`, or those with a fairness key. An empty list selects none. */
export type DeadLetterIds = readonly string[] | 'all' | { readonly fairnessKey: string };

/** Options of `hub.replayDeadLetters`. */
export interface ReplayOptions {
  /** Also replays the tasks whose replay may repeat or omit an effect. */
  readonly confirm?: boolean | undefined;
  /** The new budget of each task, which includes what it has spent. Default: the budgets stay. */
  readonly budget?: number | undefined;
}

/** What a replay has done with the selected dead letters. */
export interface ReplayResult {
  readonly replayed: number;
  /** How many stay, because their publishers have forbidden a replay, or their root or parent may still continue them. */
  readonly skipped: number;
  /** How many stay, because they were run again as new tasks. Replaying one needs its id and `confirm`. */
  readonly skippedReruns: number;
  /** The broker's explanation of `skipped` and `skippedReruns`, or ''. */
  readonly warning: string;
}

const OF_KEY = optionNames<{ fairnessKey: string }>({ fairnessKey: true });
const REPLAY = optionNames<ReplayOptions>({ confirm: true, budget: true });

/** Puts dead letters back into their mailbox. */
export async function replayDeadLetters(
  broker: UnaryCaller,
  mailbox: string,
  ids: DeadLetterIds,
  options: ReplayOptions,
): Promise<ReplayResult> {
  checkOptionNames(options, REPLAY);
  const request = {
    mailbox: originOf(mailbox),
    ...selectionOf(ids),
    confirm: options.confirm === true,
    budget: BigInt(count(options.budget, 'budget', 0, Number.MAX_SAFE_INTEGER)),
  };
  if (isNone(ids)) return { replayed: 0, skipped: 0, skippedReruns: 0, warning: '' };
  const response = await broker.call(Admin.method.replayDeadLetters, request);
  return {
    replayed: Number(response.replayed),
    skipped: Number(response.skipped),
    skippedReruns: Number(response.skippedReruns),
    warning: response.warning,
  };
}

/** Deletes dead letters, and returns their number. */
export async function deleteDeadLetters(
  broker: UnaryCaller,
  mailbox: string,
  ids: DeadLetterIds,
): Promise<number> {
  const request = { mailbox: deadMailbox(originOf(mailbox)), ...selectionOf(ids) };
  return isNone(ids) ? 0 : Number((await broker.call(Admin.method.purgeMailbox, request)).purged);
}

/** A listed dead letter has the mailbox `dead:<origin>`. `dead:reply:<origin>` has kept results instead. */
function originOf(mailbox: string): string {
  const origin = mailbox.replace(/^dead:/, '');
  if (origin.startsWith('reply:')) throw invalidField('mailbox', 'must be that of an agent or a capability');
  return origin;
}

/** For the broker, no ids mean all dead letters. */
function selectionOf(ids: DeadLetterIds): { taskIds: string[]; group?: string } {
  if (ids === 'all') return { taskIds: [] };
  if (isOfKey(ids)) {
    checkOptionNames(ids, OF_KEY);
    return { taskIds: [], group: groupOfFairnessKey(requiredName(ids.fairnessKey, 'fairnessKey')) };
  }
  checkList(ids, 'ids', "task ids, or 'all'");
  return { taskIds: ids.map((id) => name(id, 'ids')) };
}

function isOfKey(ids: unknown): ids is { readonly fairnessKey: string } {
  return typeof ids === 'object' && ids !== null && 'fairnessKey' in ids;
}

function isNone(ids: DeadLetterIds): boolean {
  return Array.isArray(ids) && ids.length === 0;
}

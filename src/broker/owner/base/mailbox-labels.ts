import {
  bareName,
  DEFAULT_NAMESPACE,
  isNamespace,
  nameOfNamespace,
  namespaceOf,
} from '../../../core/namespace.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { StateView } from '../../../core/shard/state-view.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { RunCounters, RunEvent } from '../../../obs/run-counters.ts';
import type { Step } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepState } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { addresseeOf } from './task-fields.ts';

/** The labels of a mailbox in metrics, which its partitions share. */
export function labelsOf(name: string): [namespace: string, mailbox: string] {
  return [nameOfNamespace(namespaceOf(name)), withoutPartition(bareName(name))];
}

/** The namespaces of webhooks and tree messages have names that are invalid for users. */
export function isInternal(namespace: string): boolean {
  return namespace !== DEFAULT_NAMESPACE && !isNamespace(namespace);
}

/** The counters of a task's mailbox; `undefined` for a result or an internal task. */
export function runCountersOf({ runs }: Metrics, state: StateView, slot: number): RunCounters | undefined {
  const labels = labelsAt(state, slot);
  return labels && runs.of(...labels);
}

/** The counters of a schedule's mailbox. */
export function scheduleCountersOf(
  { runs }: Metrics,
  state: StateView,
  slot: number,
): RunCounters | undefined {
  const labels = labelsOf(state.mailboxes.name(state.tasks.mailbox[slot]!));
  return labels && runs.of(...labels);
}

/** Returns a function that counts these events and tries of a task, also after the task has left its slot. */
export function stepCounter(
  { runs, steps }: Metrics,
  state: StateView,
  slot: number,
  events: readonly RunEvent[],
  tries: readonly Step[] = [],
): () => void {
  const labels = labelsAt(state, slot);
  const task = state.tasks.order[slot]!;
  return () => {
    if (!labels) return;
    const counters = runs.of(...labels);
    for (const event of events) counters[event].add();
    for (const step of tries) {
      const { duration, failures, cost } = steps.of(...labels, step.name, task);
      duration.observe(step.durationMs / 1000);
      cost.add(step.cost ?? 0);
      if (step.state === StepState.FAILED) failures.add();
    }
  };
}

function labelsAt(state: StateView, slot: number): [namespace: string, mailbox: string] | undefined {
  const { tasks, mailboxes } = state;
  if (tasks.kind[slot] !== Kind.task || isInternal(mailboxes.namespace(tasks.mailbox[slot]!)))
    return undefined;
  return labelsOf(addresseeOf(state, slot));
}

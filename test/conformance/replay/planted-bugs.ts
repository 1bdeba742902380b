/** Bugs that the oracle must detect. They change messages on their way, so they apply to every SDK, and need no hooks. */
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { StreamEvent } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { StepState, StreamEventSchema } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { IDLE_PREFIX } from '../../../src/wire/native/streams/idle-position.ts';
import { instructionsOf } from './edits.ts';
import type { Mutation } from './interrupter.ts';
import type { HELD_CHANGES } from './known-cases.ts';
import type { Rule } from './oracle.ts';
import type { Instruction, Program } from './program.ts';

type Event = StreamEvent['event'];

interface PlantedBug extends Mutation {
  readonly breaks: Rule;
  /** A seed that detects the bug in the simulation `handlers`, which is tried first. */
  readonly hint: number;
}

interface ChangeBug extends PlantedBug {
  /** The known change that detects the bug in every SDK. */
  readonly shownIf: keyof typeof HELD_CHANGES;
}

/** Changes the events that a run gets. Returning false replaces the event by one of an unknown kind. */
export function misread(change: (event: Event, all: readonly Event[]) => unknown): Mutation {
  return {
    delivery({ task }) {
      const journal = task?.continuation?.journal;
      if (!journal) return;
      const decode = (): Event[] => journal.events.map((bytes) => fromBinary(StreamEventSchema, bytes).event);
      const all = decode();
      journal.events = decode().map((event) =>
        toBinary(StreamEventSchema, create(StreamEventSchema, change(event, all) === false ? {} : { event })),
      );
    },
  };
}

/** The broker gets the opposite of this `keep_output`. */
function invertKeepOutput(value: boolean): Mutation {
  return {
    write({ entries }) {
      for (const { entry } of entries) if (entry.case === 'keepOutput') entry.value = !value;
    },
  };
}

export const PLANTED_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a later run gets outcomes in the order of its calls': {
    ...misread((event) => {
      if (event.case === 'step' || event.case === 'waitOpened') event.value.concurrent = false;
      return event.case !== 'handOver';
    }),
    breaks: 'an effect has one set of arguments',
    hint: 3,
  },
  'an effect begins before its causes are stored': {
    acknowledgesLosses: true,
    breaks: 'later runs repeat the facts behind an effect',
    hint: 2,
  },
  'a replayed error lacks its fields': {
    ...misread((event) => {
      if (event.case === 'step' && event.value.error) event.value.error.fields = '';
    }),
    breaks: 'later runs repeat the facts behind an effect',
    hint: 3,
  },
  'the idempotency key depends on the run': {
    delivery: (delivery, run) => void (delivery.acceptedAtMs += BigInt(run)),
    breaks: 'an effect has one key of its own',
    hint: 2,
  },
  'a later run forgets a final error': {
    ...misread(
      (event) => !(event.case === 'step' && event.value.error?.final && event.value.chunkCount === 0),
    ),
    breaks: 'a finished step or try never runs again',
    hint: 2,
  },
  'a later run forgets the failed tries': {
    ...misread(
      (event) =>
        !(event.case === 'step' && event.value.retryAfterMs !== undefined && event.value.chunkCount === 0),
    ),
    breaks: 'a finished step or try never runs again',
    hint: 6,
  },
  'steps of one name get the same result': {
    ...misread((event, all) => {
      if (event.case !== 'step' || event.value.state !== StepState.SUCCEEDED) return;
      const steps = all.flatMap((other) => (other.case === 'step' ? [other.value] : []));
      const { result, resultBytes } = steps.find(
        ({ name, state }) => name === event.value.name && state === StepState.SUCCEEDED,
      )!;
      Object.assign(event.value, { result, resultBytes });
    }),
    breaks: 'an outcome goes to its own call',
    hint: 1,
  },
  'every wait gets the first input': {
    ...misread((event, all) => {
      const first = all.findIndex(
        (other) => (other.case === 'input' || other.case === 'earlyInput') && other.value.name !== '',
      );
      if (event.case === 'waitEnded' && first >= 0) event.value.inputNumbers.fill(first + 1);
    }),
    breaks: 'an input is taken once',
    hint: 5,
  },
  'the output before a wait is emitted again': {
    ...misread((event) => {
      if (event.case === 'suspended') event.value.scopes = [];
    }),
    breaks: 'the reader ends with the right text',
    hint: 5,
  },
  'the output of a finished step is not repeated after a crash': {
    write: (write) => void (write.chunks = write.chunks.filter(({ repeated }) => !repeated)),
    breaks: 'the reader ends with the right text',
    hint: 2,
  },
  'readers discard the output that a run keeps': {
    ...invertKeepOutput(true),
    breaks: 'the reader ends with the right text',
    hint: 7,
  },
  'readers keep the output that a run replaces': {
    ...invertKeepOutput(false),
    breaks: 'the reader ends with the right text',
    hint: 1,
  },
  'a hand-over waits for a call that never comes': {
    ...misread((event) => {
      if (event.case === 'handOver') event.value.calls += 100;
    }),
    breaks: 'there is no replay warning',
    hint: 2,
  },
  'a later run takes another item for a new step': {
    ...misread((event) => {
      if (event.case === 'step') event.value.key = '';
    }),
    breaks: 'the task succeeds',
    hint: 12,
  },
  'a suspension names no wait': {
    settlement({ verdict }) {
      if (verdict.case === 'released' && verdict.value.suspension?.idle)
        verdict.value.suspension.idle.waits = [];
    },
    breaks: 'the task succeeds',
    hint: 1,
  },
};

/** Hides all events of some recorded calls. `idOf` returns the id of such a call, and gets the code of the run. */
function forget(idOf: (event: Event, code: readonly Instruction[]) => string | false): Mutation {
  return {
    delivery(delivery, run) {
      const code = instructionsOf(
        (JSON.parse(Buffer.from(delivery.task!.payload).toString()) as Program).body,
      );
      misread((event, all) => {
        const id = typeof event.value === 'object' && 'id' in event.value ? event.value.id : '';
        return !all.some((other) => {
          const hidden = idOf(other, code);
          return hidden && id.includes(hidden);
        });
      }).delivery!(delivery, run);
    },
  };
}

/** Bugs in the rule that a run repeats its recorded calls. The hints are seeds of the simulation `handler-changes`. */
export const CHANGE_BUGS: Readonly<Record<string, ChangeBug>> = {
  'a run need not repeat a finished step': {
    ...forget(
      (event, code) =>
        event.case === 'step' &&
        // The path of an outage is its name.
        !event.value.name.startsWith('.') &&
        !code.some((op) => op.do === 'step' && op.name === event.value.name) &&
        event.value.id,
    ),
    breaks: 'a success has the effects of an undisturbed run',
    hint: 3,
    shownIf: 'a step is renamed after an error',
  },
  'a run need not repeat a sub-task': {
    ...forget((event) => {
      const [id, method] =
        event.case === 'handOver' ? event.value.id.slice(IDLE_PREFIX.length).split('\n') : [];
      return ['request', 'publish', 'cleanup'].includes(method ?? '') && id!;
    }),
    breaks: 'a success has the effects of an undisturbed run',
    hint: 50,
    shownIf: 'a sub-task has another payload after an error',
  },
  'a run need not repeat a question': {
    ...forget((event, code) => {
      if (event.case !== 'waitOpened') return false;
      const label = /(\w+)@/.exec(String(event.value.question?.value.value))?.[1];
      return label !== undefined && !code.some((op) => op.label === label) && event.value.id;
    }),
    breaks: 'a success has the effects of an undisturbed run',
    hint: 25,
    shownIf: 'the handler returns before its answered question',
  },
};

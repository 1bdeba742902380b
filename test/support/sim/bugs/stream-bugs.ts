import { Archiver } from '../../../../src/broker/owner/streams/archiver.ts';
import { EventWriter } from '../../../../src/broker/owner/streams/event-writer.ts';
import { EventReader } from '../../../../src/broker/tasks/events.ts';
import { WaitWriter } from '../../../../src/broker/owner/streams/wait-writer.ts';
import { LeaseTable } from '../../../../src/broker/owner/queues/lease-table.ts';
import { Migrator } from '../../../../src/broker/owner/tasks/migrator.ts';
import { Compactor } from '../../../../src/broker/owner/log/compactor.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import type { EndedRecord } from '../../../../src/core/shard/pending-records.ts';
import { EventKind } from '../../../../src/core/shard/event-kinds.ts';
import { TaskStream } from '../../../../src/core/shard/task-streams.ts';
import { SettlementScan, Verdict } from '../../../../src/wire/native/frames/client-frame.ts';
import type { LeaseId } from '../../../../src/wire/native/frames/lease.ts';
import { WriteScan } from '../../../../src/wire/native/frames/write-scan.ts';
import type { PlantedBug } from './planted-bug.ts';
import type { Remove } from './planted.ts';
import { replace, together } from './planted.ts';

/** The bugs, by description. */
export const STREAM_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a chunk from a stale lease is stored': {
    plant: () => acceptFormerHolders((request) => request instanceof WriteScan),
    simulation: 'streams',
    hint: 15,
    symptom: /after its lease had ended|from a former lease/,
  },
  'a late completion wins over a suspension or a later attempt': {
    plant: () =>
      acceptFormerHolders(
        (request) => request instanceof SettlementScan && request.verdict === Verdict.completed,
      ),
    simulation: 'streams',
    hint: 16,
    symptom: /follows a question without an answer|from a former lease/,
  },
  'a chunk that is sent again is stored twice': {
    plant: () =>
      withRequest((request) =>
        replace(EventWriter, 'lastWrite', (_, original, args) => {
          const scan = request();
          return Math.min(
            original(...args) as number,
            scan instanceof WriteScan ? scan.number - 1 : Infinity,
          );
        }),
      ),
    simulation: 'streams',
    hint: 1,
    symptom: /should be chunk/,
  },
  'a reader continues in the slot of a task that has left it': {
    plant: () => replace(EventReader, 'isCurrent', () => true),
    simulation: 'streams',
    hint: 2,
  },
  'copy-forward leaves a gap in the events': {
    plant: () => loseFirstEventIn(Compactor, 'copyForward'),
    simulation: 'streams',
    hint: 2,
    symptom: /after a replay|the reference state/,
  },
  'a shard move leaves a gap in the events': {
    plant: () =>
      replace(Owner, 'deliver', (self: Owner, original, args) => {
        const { tasks, streams } = self.state;
        for (const slot of tasks.slots()) {
          const stream = streams.get(slot);
          if (stream?.lastKind === EventKind.output) stream.count--;
        }
        original(...args);
      }),
    simulation: 'cluster-streams',
    hint: 1,
    symptom: /the reference state|event \d+ is|lost/,
  },
  'a migration leaves a gap in the events': {
    plant: () => loseFirstEventIn(Migrator, 'step'),
    simulation: 'cluster-streams',
    hint: 5,
    symptom: /event \d+ is|lost/,
  },
  'an acknowledged input is not stored': {
    plant: () => replace(WaitWriter, 'input', () => 0),
    simulation: 'streams',
    hint: 1,
    symptom: /the input .* is lost/,
  },
  'an acknowledged state is not stored': {
    plant: () =>
      replace(EventWriter, 'append', (_, original, [slot, writer]) => original(slot, writer, undefined)),
    simulation: 'streams',
    hint: 2,
    symptom: /was saved/,
  },
  'readers keep the output of an earlier attempt if the last one emits nothing': {
    plant: () => replace(EventWriter, 'supersedeOutput', () => undefined),
    simulation: 'streams',
    hint: 4,
    symptom: /readers keep/,
  },
  'a record leaves its shard before it is stored': {
    plant: () =>
      replace(
        Archiver,
        'put',
        (self: { release(record: EndedRecord): void }, original, args: [unknown, EndedRecord]) => {
          self.release(args[1]);
          original(...args);
        },
      ),
    simulation: 'streams',
    hint: 3,
    symptom: /does not find the task|is incomplete/,
  },
};

type Request = WriteScan | SettlementScan | undefined;

/** Plants a bug that depends on the write or settlement that the broker has read last. */
function withRequest(plant: (request: () => Request) => Remove): Remove {
  let last: Request;
  const remember = (self: Request, original: (...args: unknown[]) => unknown, args: unknown[]): void => {
    last = self;
    original(...args);
  };
  return together(
    replace(WriteScan, 'read', remember),
    replace(SettlementScan, 'read', remember),
    plant(() => last),
  );
}

/** Accepts some requests from anyone who has ever held the task. */
export function acceptFormerHolders(applies: (request: Request) => boolean): Remove {
  return withRequest((request) =>
    replace(LeaseTable, 'slotOfHeld', (self: LeaseTable, original, args: [LeaseId, string]) =>
      applies(request()) ? self.slotOfLive(args[0]) : original(...args),
    ),
  );
}

/** Makes a method serialize all events of a task but the first. */
function loseFirstEventIn(type: { readonly prototype: object }, method: string): Remove {
  return replace(type, method, (_, original, args) => {
    const remove = replace(TaskStream, 'slice', (_stream, slice) => slice(1));
    original(...args);
    remove();
  });
}

import { create, toBinary } from '@bufbuild/protobuf';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import type { Holder } from '../../../../src/broker/owner/streams/event-writer.ts';
import { WriteSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { StepState, WaitKind } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { WriteScan } from '../../../../src/wire/native/frames/write-scan.ts';
import { textContent } from '../../clients/event-text.ts';

/** Records two concurrent steps and opens two waits, with the text in each field that may have a user's data. */
export function writeJournal(
  { streams: { events }, log }: Owner,
  slot: number,
  holder: Holder,
  text: string,
  now: number,
): void {
  const [id, name, question] = [String(events.count(slot)), text.slice(0, 20), textContent(text)];
  const step = { name, key: name, concurrent: true };
  const write = create(WriteSchema, {
    number: events.lastWrite(slot, holder) + 1,
    entries: [
      { entry: { case: 'header', value: { replayVersion: 2 } } },
      { entry: { case: 'openWait', value: { id: 'ask', kind: WaitKind.ASK, question } } },
      {
        entry: {
          case: 'openWait',
          value: { id: 'receive', kind: WaitKind.RECEIVE, question, inputName: name },
        },
      },
      { entry: { case: 'warning', value: { kind: 'changed', message: text } } },
      { entry: { case: 'replayPlan', value: { confirmation: text } } },
    ],
    steps: [
      {
        ...step,
        id: `${id}a`,
        state: StepState.SUCCEEDED,
        result: Buffer.from(text),
        resultBytes: text.length,
      },
      {
        ...step,
        id: `${id}b`,
        state: StepState.FAILED,
        error: { type: 'Error', fields: JSON.stringify({ name }) },
      },
    ],
  });
  const [scan, bytes] = [new WriteScan(), toBinary(WriteSchema, write)];
  scan.read(bytes, 0, bytes.length);
  events.write(slot, holder, scan, bytes, now);
  log.logWriter.touch();
}

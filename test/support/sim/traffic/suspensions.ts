import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { IdleSchema, SettlementSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Suspension as SdkSuspension } from '../../../../src/wire/native/frames/client-batch.ts';

/** With the fields of replay version 1, which the broker accepts, and which the SDK does not write. */
export interface Suspension extends SdkSuspension {
  readonly step?: string;
  readonly schema?: string;
  readonly inputName?: string;
  readonly timeoutMs?: number;
  readonly sleepMs?: number;
}

/** Serializes the settlement that suspends a task. */
export function settlementOf(lease: Uint8Array, given: Suspension): Uint8Array {
  const { question, state, idle, answerers = [], timeoutMs = 0, sleepMs } = given;
  const suspension = {
    ...given,
    question: question && { value: question },
    state: state && { value: state },
    idle: idle && fromBinary(IdleSchema, idle),
    answerers: [...answerers],
    timeoutMs: BigInt(timeoutMs),
    sleepMs: sleepMs === undefined ? undefined : BigInt(sleepMs),
  };
  const verdict = { case: 'released', value: { suspension } } as const;
  return toBinary(SettlementSchema, create(SettlementSchema, { lease, verdict }));
}

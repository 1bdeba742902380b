import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { z } from '@hono/zod-openapi';
import { describe, expect, test } from '@jest/globals';
import { Command } from 'commander';
import * as cli from '../../../../../src/cli/input/task-options.ts';
import type { TaskInput } from '../../../../../src/client/index.ts';
import { fieldsOf, ReceivedTask } from '../../../../../src/client/tasks/messages.ts';
import * as http from '../../../../../src/frontend/http/task-options.ts';
import { idKey } from '../../../../../src/std/hash/id-hash.ts';
import { ByteWriter } from '../../../../../src/wire/codec/bytes.ts';
import { TextCache } from '../../../../../src/wire/codec/text-cache.ts';
import type { Task } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { fieldNameOf } from '../../../../../src/wire/native/tasks/option-scan.ts';
import type { TaskOption } from '../../../../../src/wire/native/tasks/task-options.ts';
import { OPTION_LIST, SHOWN_OPTIONS } from '../../../../../src/wire/native/tasks/task-options.ts';
import { TaskScan } from '../../../../../src/wire/native/tasks/task-scan.ts';
import { TaskReader, writeTask } from '../../../../../src/wire/native/tasks/task.ts';

/** The fields of a task that have no row in the table, by reason. */
const EXEMPT = {
  'identifies or routes the task': ['id', 'to', 'type', 'requester'],
  'is the work itself': ['payload', 'payloadRef'],
  'is set by a front end or by the way of publishing': ['noReply', 'noReplay'],
  'is set by the broker': ['continuation', 'cancelsOwnOnly'],
};

const STRUCTURES = {
  repeat: { cron: '0 7 * * *' },
  headers: { model: 'm' },
  parent: { mailbox: 'planner', id: 'root' },
};

/** The SDK has `delay` instead of `notBeforeMs`. */
const SDK_OPTIONS = OPTION_LIST.filter(({ name }) => name !== 'notBeforeMs');

type Values = [option: TaskOption, value: unknown][];

/** The largest valid value of an option, as the SDK takes it. */
function largest({ name, type }: TaskOption): unknown {
  if (type.kind === 'structure') return STRUCTURES[name];
  if (type.kind === 'text') return 'k'.repeat(Math.min(type.maxBytes, 2000));
  if (type.kind === 'choice') return type.choices.at(-1);
  if (type.kind === 'time') return Date.UTC(2100, 0);
  if (type.kind === 'duration') return Math.min(type.max, 86_400_000);
  return type.kind === 'boolean' || type.max;
}

/** The smallest value above the range of an option, if the option has a range that the broker enforces. */
function tooLarge({ type }: TaskOption): string | number | undefined {
  if (type.kind === 'text' && type.maxBytes < Infinity) return 'k'.repeat(type.maxBytes + 1);
  if (type.kind === 'choice') return type.choices.length + 1;
  return type.kind === 'integer' ? type.max + 1 : undefined;
}

/** An option with this value, and the option that it requires. */
function valuesOf(option: TaskOption, value = largest(option)): Values {
  const required = OPTION_LIST.filter(({ name }) => name === option.requires);
  return [[option, value], ...required.flatMap((each) => valuesOf(each))];
}

function messageOf(values: Values): Task {
  const fields = values.map(([{ name, type }, value]) => {
    if (type.kind === 'choice' && typeof value === 'string') return [name, type.choices.indexOf(value) + 1];
    return [name, typeof create(TaskSchema)[name] === 'bigint' ? BigInt(value as number) : value];
  });
  return create(TaskSchema, { id: 'a', to: 'x', requester: 'me', ...Object.fromEntries(fields) });
}

function inputOf(values: Values): TaskInput {
  return Object.fromEntries(values.map(([{ name, input }, value]) => [input ?? name, value]));
}

function viaSdk(values: Values) {
  return fieldsOf({ to: 'x', ...inputOf(values) }, { next: () => 'a' }, 'me');
}

function viaCli(values: Values): TaskInput {
  const command = new Command().exitOverride();
  cli.addOptionFlags(command, {});
  const words = values.flatMap(([{ flag, type }, value]) =>
    value === true ? [flag!.name] : [flag!.name, `${String(value)}${type.kind === 'duration' ? 'ms' : ''}`],
  );
  return cli.optionsOf(command.parse(words, { from: 'user' }).opts());
}

function viaHttp(values: Values): Task {
  const query = values.map(([{ name, parameter }, value]) => [parameter!.name ?? name, String(value)]);
  const parsed = z.strictObject(http.optionParameters).parse(Object.fromEntries(query));
  return { ...messageOf([]), ...http.optionsOf(parsed) };
}

/** Reused, like the scan of a broker, so that the tests also show that a task leaves nothing behind. */
const scan = new TaskScan(idKey('secret'), new TextCache(16));

function viaBroker(values: Values): TaskScan {
  const bytes = toBinary(TaskSchema, messageOf(values));
  scan.read(bytes, 0, bytes.length);
  return scan;
}

function failure(code: string, field: string | undefined) {
  return expect.objectContaining({ code, field });
}

test('every field of a task has either a row in the table or an exemption', () => {
  const listed = [...OPTION_LIST.map(({ name }) => name), ...Object.values(EXEMPT).flat()];
  expect(listed.sort()).toEqual(Object.keys(TaskSchema.field).sort());
});

test.each(OPTION_LIST.filter(({ type }) => type.kind === 'choice'))(
  'the choices of $name are those of the protocol',
  ({ name, type }) => {
    const values = TaskSchema.field[name].enum!.values.filter(({ number }) => number > 0);
    expect(values.map(({ number, localName }) => [number, localName.toLowerCase()])).toEqual(
      type.choices.map((choice, index) => [index + 1, choice]),
    );
  },
);

describe('the largest value of an option', () => {
  test.each(SDK_OPTIONS)('the SDK writes $name', (option) => {
    const writer = new ByteWriter();
    writeTask(writer, viaSdk(valuesOf(option)));
    expect(fromBinary(TaskSchema, writer.take())).toEqual(messageOf(valuesOf(option)));
  });

  test.each(SHOWN_OPTIONS)('a handler and an HTTP document get $name', (option) => {
    const message = messageOf(valuesOf(option));
    const bytes = toBinary(TaskSchema, message);
    const received = new ReceivedTask(new TaskReader().read(bytes, 0, bytes.length), 0);
    const expected = inputOf(valuesOf(option));
    expect([cli.optionsView(received), http.optionsDocument(message)]).toEqual([expected, expected]);
  });

  test.each(OPTION_LIST.filter(({ flag }) => flag))('the command line sets $name', (option) => {
    expect(viaCli(valuesOf(option))).toEqual(inputOf(valuesOf(option)));
  });

  test.each(OPTION_LIST.filter(({ parameter }) => parameter))('the HTTP API sets $name', (option) => {
    expect(viaHttp(valuesOf(option))).toEqual(messageOf(valuesOf(option)));
  });

  test.each(OPTION_LIST)('the broker accepts $name', (option) => {
    expect(() => viaBroker(valuesOf(option))).not.toThrow();
  });
});

test.each(OPTION_LIST.filter(tooLarge))('the broker refuses $name above its range', (option) => {
  const value = tooLarge(option)!;
  // Written by hand, because `toBinary` refuses a number that does not fit the field.
  const writer = new BinaryWriter().raw(toBinary(TaskSchema, messageOf(valuesOf(option))));
  const { number } = TaskSchema.field[option.name];
  if (typeof value === 'string') writer.tag(number, WireType.LengthDelimited).string(value);
  else writer.tag(number, WireType.Varint).uint64(BigInt(value));
  const bytes = writer.finish();
  expect(() => scan.read(bytes, 0, bytes.length)).toThrow(failure('invalid', fieldNameOf(option)));
});

test.each(OPTION_LIST.filter(({ requires }) => requires))(
  '$name without $requires is refused everywhere, each time with the name that the caller used',
  (option) => {
    const { name, flag, parameter } = option;
    const alone = valuesOf(option).slice(0, 1);
    expect(() => viaSdk(alone)).toThrow(failure('invalid', `task.${name}`));
    expect(() => viaBroker(alone)).toThrow(failure('invalid', fieldNameOf(option)));
    if (flag) expect(() => viaCli(alone)).toThrow(failure('invalid', flag.name));
    if (parameter) expect(() => viaHttp(alone)).toThrow(failure('invalid', parameter.name ?? name));
  },
);

test('a key that a later field empties does not meet a prerequisite', () => {
  const weighted = toBinary(TaskSchema, create(TaskSchema, { to: 'x', fairnessKey: 'k', fairnessWeight: 2 }));
  const emptyFairnessKey = [0xca, 0x01, 0];
  const bytes = Uint8Array.from([...weighted, ...emptyFairnessKey]);
  expect(() => scan.read(bytes, 0, bytes.length)).toThrow('task.fairness_weight: requires a fairness key');
});

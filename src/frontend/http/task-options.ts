import { create } from '@bufbuild/protobuf';
import { z } from '@hono/zod-openapi';
import { invalid } from '../../std/errors.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { OptionName, OptionType, ShownName, TaskOption } from '../../wire/native/tasks/task-options.ts';
import { OPTION_LIST, SHOWN_OPTIONS, unmetPrerequisite } from '../../wire/native/tasks/task-options.ts';
import { boolean, integer, milliseconds, text } from './parameters.ts';

type Value = string | number | boolean;

const EMPTY_TASK = create(TaskSchema);

const PARAMETERS = OPTION_LIST.filter(({ parameter }) => parameter);

/** The task options, as query parameters. Read their values with {@link optionsOf}. */
export const optionParameters: object = Object.fromEntries(
  PARAMETERS.map((option) => [parameterName(option), parameterSchema(option.type, option.parameter!.help)]),
);

/** The task options, as fields of a task's document. */
export const optionFields = Object.fromEntries(
  SHOWN_OPTIONS.map(({ name, type }) => [name, fieldSchema(type).optional()]),
) as Record<ShownName, z.ZodOptional<z.ZodType<Value>>>;

/**
 * The fields of a task for a validated query.
 *
 * @throws HubError `invalid` if a parameter lacks the parameter that it requires.
 */
export function optionsOf(query: Readonly<Record<string, unknown>>): Partial<Pick<Task, OptionName>> {
  const fields: Record<string, unknown> = {};
  for (const option of PARAMETERS) {
    const value = query[parameterName(option)] as Value | undefined;
    if (value !== undefined) fields[option.name] = fieldValue(option, value);
  }
  const unmet = unmetPrerequisite(fields);
  if (unmet) throw invalid(parameterName(unmet.option), `requires a ${parameterName(unmet.required)}`);
  return fields;
}

/** The options of a task for its document. */
export function optionsDocument(task: Task): Partial<Record<ShownName, Value | undefined>> {
  return Object.fromEntries(SHOWN_OPTIONS.map(({ name, type }) => [name, documentValue(type, task[name])]));
}

function parameterName({ name, parameter }: TaskOption): string {
  return parameter?.name ?? name;
}

function parameterSchema(type: OptionType, help: string): z.ZodType {
  switch (type.kind) {
    case 'boolean':
      return boolean.optional().describe(help);
    case 'text':
      return text.optional().describe(help);
    case 'integer':
      return integer(type.min, type.max).optional().describe(help);
    case 'choice':
      return z.enum(type.choices).optional().describe(help);
    case 'duration':
      return milliseconds(type.min, type.max, help);
    case 'time':
    case 'structure':
      throw new Error(`an option of the kind ${type.kind} can't have a parameter in the table`);
  }
}

function fieldSchema(type: OptionType): z.ZodType<Value> {
  if (type.kind === 'choice') return z.enum(type.choices);
  if (type.kind === 'boolean') return z.boolean();
  return type.kind === 'text' ? z.string() : z.int();
}

function fieldValue({ name, type }: TaskOption, value: Value): Value | bigint {
  if (type.kind === 'choice') return type.choices.indexOf(String(value)) + 1;
  return typeof EMPTY_TASK[name] === 'bigint' ? BigInt(value) : value;
}

function documentValue(type: OptionType, value: Value | bigint): Value | undefined {
  if (type.kind === 'choice') return type.choices[Number(value) - 1];
  return (typeof value === 'bigint' ? Number(value) : value) || undefined;
}

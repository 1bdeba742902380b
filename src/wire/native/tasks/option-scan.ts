import { invalid } from '../../../std/errors.ts';
import { textOf } from '../../codec/bytes.ts';
import type { Scanner } from '../../codec/scanner.ts';
import { checkUtf8 } from '../../codec/scanner.ts';
import { TaskSchema } from '../../gen/agenthub/v1/task_pb.ts';
import type { OptionType, OptionValues, TaskOption } from './task-options.ts';
import { labelOf, OPTION_LIST, unmetPrerequisite } from './task-options.ts';

/** What the broker checks of an option. All rules have the same shape, which keeps the scan fast. */
interface Rule {
  /** The name of the field in errors. */
  readonly field: string;
  readonly kind: OptionType['kind'];
  /** The largest number, or the most bytes of a text. */
  readonly max: number;
  /** The option's bit in a set of options; 0 if no prerequisite involves the option. */
  readonly bit: number;
}

const TRACKED = OPTION_LIST.filter(
  ({ name, requires }) => requires ?? OPTION_LIST.some((other) => other.requires === name),
);

/** The rules by field number. */
const RULES: (Rule | undefined)[] = [];
for (const option of OPTION_LIST) {
  const { name, type } = option;
  const bit = TRACKED.includes(option) ? 1 << TRACKED.indexOf(option) : 0;
  RULES[TaskSchema.field[name].number] = {
    field: fieldNameOf(option),
    kind: type.kind,
    max: maxOf(type),
    bit,
  };
}

/** Checks the options of a serialized task against the table of options. A single object is reused for all tasks. */
export class OptionScan {
  /** The bits of the options that the task has. */
  private present = 0;
  /** The values of {@link present} that have met all prerequisites. */
  private readonly valid = new Set<number>();

  /** Starts the next task. */
  reset(): void {
    this.present = 0;
  }

  /**
   * Checks the current field of the scanner, if the field is an option.
   *
   * @throws HubError `invalid`, naming the field.
   */
  check(scanner: Scanner): void {
    const rule = RULES[scanner.field];
    if (rule === undefined) return;
    // In protobuf, the last value of a field wins.
    this.present = checkValue(scanner, rule) ? this.present | rule.bit : this.present & ~rule.bit;
  }

  /** Checks the current field, which is a numeric option, and returns its value. */
  number(scanner: Scanner): number {
    this.check(scanner);
    return scanner.value;
  }

  /** Checks the current field, which is a text option, and returns its value. */
  text(scanner: Scanner): string {
    this.check(scanner);
    return textOf(scanner.bytes, scanner.start, scanner.stop);
  }

  /** @throws HubError `invalid` if an option of the task lacks the option that it requires. */
  checkPrerequisites(): void {
    if (this.present === 0 || this.valid.has(this.present)) return;
    const unmet = unmetPrerequisite(this.values());
    if (unmet) throw invalid(fieldNameOf(unmet.option), `requires a ${labelOf(unmet.required)}`);
    this.valid.add(this.present);
  }

  private values(): OptionValues {
    return Object.fromEntries(TRACKED.map(({ name }, index) => [name, this.present & (1 << index)]));
  }
}

/** The name of an option in the broker's errors, such as `task.serial_key`. */
export function fieldNameOf({ name }: TaskOption): string {
  return `task.${TaskSchema.field[name].name}`;
}

/** Checks the wire type and the range of the current field, and returns whether its value sets the option. */
function checkValue(scanner: Scanner, { field, kind, max }: Rule): boolean {
  if (kind === 'text' || kind === 'structure') {
    scanner.expectBytes(field);
    if (kind === 'structure') return true;
    const { bytes, start, stop } = scanner;
    if (stop - start > max) throw invalid(field, `must have at most ${max} bytes`);
    checkUtf8(bytes, start, stop, field);
    return stop > start;
  }
  scanner.expectVarint(field);
  if (scanner.value > max)
    throw invalid(field, kind === 'choice' ? `is not known; use 0 to ${max}` : `must be at most ${max}`);
  return scanner.value !== 0;
}

function maxOf(type: OptionType): number {
  if (type.kind === 'text') return type.maxBytes;
  if (type.kind === 'choice') return type.choices.length;
  return type.kind === 'integer' ? type.max : Infinity;
}

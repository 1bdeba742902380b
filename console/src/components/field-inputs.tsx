import type { ReactNode } from 'react';
import { useId } from 'react';
import type { Field, Values } from './schema-fields.ts';
import { choiceText } from './schema-fields.ts';
import { UserText } from './user-text.tsx';
import { visibleText } from './visible-text.ts';

interface FieldInputsProps {
  readonly fields: readonly Field[];
  readonly values: Values;
  readonly onChange: (values: Values) => void;
}

/** The inputs of a form for a JSON Schema. */
export function FieldInputs({ fields, values, onChange }: FieldInputsProps): ReactNode {
  return fields.map((field, index) => (
    <FieldInput
      key={field.name}
      field={field}
      value={values[index]!}
      onChange={(value) => onChange(values.with(index, value))}
    />
  ));
}

interface FieldInputProps {
  readonly field: Field;
  readonly value: string;
  readonly onChange: (value: string) => void;
}

function FieldInput({ field, value, onChange }: FieldInputProps): ReactNode {
  const { label, description, required, kind, choices, minimum, maximum } = field;
  const id = useId();
  const common = {
    id,
    required,
    value,
    'aria-describedby': description && `${id}-description`,
    onChange: ({ target }: { target: { value: string } }) => onChange(target.value),
  };
  return (
    <div className="field">
      <span>
        <label htmlFor={id}>
          <UserText text={label} />
        </label>{' '}
        <small>{[kind === 'json' && 'JSON', !required && 'optional'].filter(Boolean).join(', ')}</small>
      </span>
      {kind === 'choice' && (
        <select {...common}>
          <option value="" label=" " />
          {choices.map((choice) => (
            <option key={choice} value={choice}>
              {visibleText(choiceText(choice))}
            </option>
          ))}
        </select>
      )}
      {(kind === 'number' || kind === 'integer') && (
        <input {...common} type="number" step={kind === 'integer' ? 1 : 'any'} min={minimum} max={maximum} />
      )}
      {(kind === 'text' || kind === 'json') && <textarea {...common} className="growing" rows={1} />}
      {kind !== 'choice' && visibleText(value) !== value && (
        <small>
          With its invisible characters: <UserText text={value} />
        </small>
      )}
      {description && (
        <small id={`${id}-description`}>
          <UserText text={description} />
        </small>
      )}
    </div>
  );
}

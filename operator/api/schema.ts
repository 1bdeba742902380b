import { z } from 'zod';

declare module 'zod' {
  interface GlobalMeta {
    /** Rules in CEL (https://kubernetes.io/docs/reference/using-api/cel/), which the API server checks. */
    'x-kubernetes-validations'?: readonly Rule[];
    'x-kubernetes-list-type'?: 'map' | 'set' | 'atomic';
    'x-kubernetes-list-map-keys'?: readonly string[];
  }
}

/** A CEL validation rule, with the message for a violation. */
export interface Rule {
  readonly rule: string;
  readonly message?: string;
  readonly messageExpression?: string;
  readonly reason?: 'FieldValueInvalid' | 'FieldValueForbidden' | 'FieldValueRequired';
  /** The field that the message refers to, such as `.maxReplicas`. */
  readonly fieldPath?: string;
  /** Whether the rule also applies to new objects, for which `oldSelf` has no value. */
  readonly optionalOldSelf?: boolean;
}

/** Adds rules to a schema. Call it last, as schemas that are derived from others lose the rules. */
export function withRules<T extends z.ZodType>(schema: T, ...rules: readonly Rule[]): T {
  return schema.meta({ ...schema.meta(), 'x-kubernetes-validations': rules });
}

/**
 * A rule that stored objects may violate, which the operator then reports. They can still be changed: otherwise an API
 * server may also refuse their status and their scale.
 *
 * @param holds the condition in CEL, for the name of the object
 */
export function laterRule(holds: (self: string) => string, rest: Omit<Rule, 'rule'>): Rule {
  const rule = `(${holds('self')}) || (oldSelf.hasValue() && !(${holds('oldSelf.value()')}))`;
  return { rule, optionalOldSelf: true, ...rest };
}

/** Makes a value immutable after the object was created. */
export function immutable<T extends z.ZodType>(schema: T, why: string): T {
  return withRules(schema, { rule: 'self == oldSelf', message: `can't be changed: ${why}` });
}

/** An object whose members all have defaults, so that any of them, or all, can be left out. */
export function section<S extends z.core.$ZodLooseShape>(shape: S, description: string) {
  const schema = z.object(shape);
  return schema.default(() => schema.parse({}) as never).describe(description);
}

/** An object that is passed to Kubernetes unchanged. */
export function passThrough(description: string) {
  return z.looseObject({}).describe(description);
}

/** https://kubernetes.io/docs/reference/kubernetes-api/common-definitions/quantity/ */
export function quantity(description: string) {
  return z
    .union([
      z.int(),
      z
        .string()
        .max(32)
        .regex(
          /^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$/,
        ),
    ])
    .describe(description);
}

/** A number of seconds. */
export function seconds(min: number, max: number, fallback: number, description: string) {
  return z.int().min(min).max(max).default(fallback).describe(`${description} In seconds.`);
}

/** The name of an object in the namespace of the cluster. */
export function objectName(description: string) {
  return z
    .string()
    .min(1)
    .max(253)
    .regex(/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/)
    .describe(description);
}

/** A key of a Secret in the namespace of the cluster. */
export function secretKey(fallback: string, description: string) {
  return z
    .object({
      secretName: objectName('Name of the Secret, in the namespace of the cluster.'),
      key: z.string().min(1).max(253).default(fallback).describe('Key within the Secret.'),
    })
    .describe(description);
}

/** Labels or annotations. */
export function stringMap(description: string) {
  return z.record(z.string(), z.string().max(4096)).default({}).describe(description);
}

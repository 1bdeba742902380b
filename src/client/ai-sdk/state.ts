/** Stores with a step how its body has changed the declared state, and repeats those changes in later runs. */
import { messageOf } from '../../std/errors.ts';
import { shared } from '../base/brand.ts';
import type { Scope } from '../steps/scope.ts';
import { actsAsClient, isData } from './clients.ts';
import type { DurableOptions } from './options.ts';
import { isLarge, sampleOf } from './samples.ts';
import {
  fingerprintOf,
  hasClass,
  hasHiddenState,
  originsOf,
  pathsIn,
  pathTo,
  restored,
  setField,
} from './state-values.ts';
import type { Agent, AgentCall, Outcome } from './steps.ts';
import { refuse, runStep } from './steps.ts';
import type { Field, StoredField } from './stored-fields.ts';
import { fromStoredField, noteFields, toStoredField } from './stored-fields.ts';
import { fromStored, isObject, toStored } from './stored-values.ts';

/** The settings in which the AI SDK passes state. */
export interface Contexts {
  readonly runtimeContext?: unknown;
  readonly toolsContext?: unknown;
}

/** An object whose fields are state, with the names of the declared ones. */
interface Owner {
  readonly object: Record<string, unknown>;
  readonly declared: boolean | readonly string[];
}

interface Changes {
  readonly fields: readonly StoredField[];
  /** The steps that have run at the same time, whose changes may be among these. */
  readonly beside: readonly string[];
}

/** `paths`: where the objects of the declared fields are. `values`: the stored form of those fields. */
interface Snapshot {
  readonly paths: Map<object, string>;
  readonly values: Map<string, { readonly owner: string; readonly name: string; readonly json: string }>;
}

/** The steps of a scope whose bodies have begun, and have not been recorded. */
const watchesByScope = shared('watchesByScope', () => new WeakMap<Scope, Set<Watch>>());

/**
 * Like `runStep`, for a body that may change state.
 *
 * @param onUndeclared is called in the step after a change to a context, unless the agent has the option `state` or
 * inherits state. If it returns true, the task goes on.
 */
export async function runStatefulStep<Notes extends object>(
  { agent, contexts }: { readonly agent: Agent; readonly contexts: Contexts },
  call: AgentCall<Notes>,
  onUndeclared?: () => boolean,
): Promise<Outcome<Notes>> {
  const { scope } = agent.job;
  const id = scope.ids.peekStep(call.name, call.key);
  const watch = new Watch(agent, call.name, ownersOf(contexts, agent.options.state, scope), scope);
  try {
    const outcome = await runStep<Partial<Notes> & { state: Changes | undefined }>(agent, {
      ...call,
      body(step, signal) {
        watch.begin();
        return call
          .body(step, signal)
          .finally(() => step.signal.aborted || watch.checkUndeclared(onUndeclared));
      },
      notes: (thrown) => ({
        ...(call.notes?.(thrown) as Partial<Notes>),
        state: watch.changes(thrown === undefined),
      }),
    });
    if (!outcome.isLive && outcome.notes.state) watch.apply(outcome.notes.state);
    if (!outcome.failure && outcome.notes.state)
      noteFields(agent.job, id, watch.changed, outcome.notes.state.fields);
    return outcome as Outcome<Notes>;
  } finally {
    watch.end();
  }
}

/** The state around one step. */
class Watch {
  readonly owners: ReadonlyMap<string, Owner>;
  /** The id of the step, once its body has begun. */
  id = '';
  /** The fields that the step has stored or restored. */
  changed: readonly Field[] = [];
  private readonly agent: Agent;
  private readonly step: string;
  private readonly running: Set<Watch>;
  private readonly beside = new Set<Watch>();
  /** From before the first try, because a failed try may leave changes. */
  private before: Snapshot | undefined;
  private undeclared = new Map<string, string>();
  private hasReturned = false;

  constructor(agent: Agent, step: string, owners: ReadonlyMap<string, Owner>, scope: Scope) {
    this.agent = agent;
    this.step = step;
    this.owners = owners;
    this.running = watchesByScope.get(scope) ?? new Set();
    watchesByScope.set(scope, this.running);
  }

  begin(): void {
    this.id = this.agent.job.scope.id;
    this.hasReturned = false;
    this.before ??= this.snapshot();
    this.undeclared = this.fingerprints();
    const objects = this.objects();
    for (const other of objects.size > 0 ? this.running : []) {
      if (other === this || other.hasReturned || objects.isDisjointFrom(other.objects())) continue;
      this.beside.add(other);
      other.beside.add(this);
    }
    this.running.add(this);
  }

  end(): void {
    this.running.delete(this);
  }

  /** The step gets no record, so that it runs again once the field is declared. */
  checkUndeclared(onChange?: () => boolean): void {
    const [before, after] = [this.undeclared, this.fingerprints()];
    const changed = [...before.keys(), ...after.keys()].find((key) => before.get(key) !== after.get(key));
    if (changed === undefined) return;
    const hasState = this.agent.options.state !== undefined || this.objects().size > 0;
    if (hasState || !onChange?.())
      refuse(
        this.agent.job,
        `${this.step} has changed the field ${changed} of its context, which a later run would lack; pass state: [${changed}] to durable(), or state: false if the context has only caches`,
      );
  }

  /** @param isStored false after an error, which another try may follow */
  changes(isStored: boolean): Changes | undefined {
    const [before, after] = [this.before!, this.snapshot()];
    this.changed = [...new Map([...before.values, ...after.values])]
      .filter(([path]) => before.values.get(path)?.json !== after.values.get(path)?.json)
      .map(([path, { owner, name }]) => {
        const value = this.owners.get(owner)!.object[name];
        return { owner, name, value: toStored(value), origins: originsOf(value, path, before.paths) };
      });
    if (after.paths.keys().some((object) => !before.paths.has(object) && hasClass(object)))
      this.refuseInstance();
    this.hasReturned = isStored;
    // A later run applies the changes of the other steps after these.
    if (isStored) for (const other of this.beside) if (!other.hasReturned) other.continueFrom(after);
    const fields = this.changed.map((field) => toStoredField(this.agent.job, field));
    return fields.length === 0 ? undefined : { fields, beside: [...this.beside].map(({ id }) => id) };
  }

  apply({ fields, beside }: Changes): void {
    const { job } = this.agent;
    if (!beside.every((id) => job.currentRun.journal.steps.has(id)))
      refuse(
        job,
        `the state has changed while ${this.step} ran beside a tool that has not finished, so it can't be restored; set toolCallConcurrency to 1`,
      );
    const objects = new Map([...this.snapshot().paths].map(([object, path]) => [path, object]));
    const onLoss = (): never => this.refuseInstance();
    this.changed = fields.map((field) => fromStoredField(job, field));
    for (const { owner, name, value, origins } of this.changed) {
      const { object } =
        this.owners.get(owner) ?? refuse(job, `${this.step} has changed ${owner}, which this run lacks`);
      if (value === undefined) Reflect.deleteProperty(object, name);
      else
        setField(
          object,
          name,
          restored(fromStored(value), pathTo(owner, name), { objects, origins, onLoss }),
        );
    }
  }

  private refuseInstance(): never {
    refuse(
      this.agent.job,
      `${this.step} has added an instance of a class to the state, which a later run can't create; add plain data`,
    );
  }

  /** Takes over the fields that another step has stored in their present form. */
  private continueFrom(stored: Snapshot): void {
    const now = this.snapshot();
    if (now.values.entries().every(([path, { json }]) => stored.values.get(path)?.json === json))
      this.before = now;
  }

  private fields(isDeclared: boolean): [owner: string, name: string, value: unknown][] {
    return [...this.owners].flatMap(([owner, { object, declared }]) =>
      Object.entries(object)
        .filter(
          ([name]) => isDeclared === (typeof declared === 'boolean' ? declared : declared.includes(name)),
        )
        .map(([name, value]): [string, string, unknown] => [owner, name, value]),
    );
  }

  private objects(): Set<object> {
    const owners = [...this.owners.values()].flatMap(({ object, declared }) => (declared ? [object] : []));
    return new Set([...owners, ...this.before!.paths.keys()]);
  }

  /** Of the data in the undeclared fields, by their quoted names. */
  private fingerprints(): Map<string, string> {
    const hashes = new Map<string, string>();
    for (const [, name, value] of this.agent.options.state === false ? [] : this.fields(false)) {
      if (!isData(value) || this.before!.paths.has(value as object)) continue;
      const key = JSON.stringify(name);
      hashes.set(key, fingerprintOf([hashes.get(key), sampleOf(value, { onlyData: true }).parts]));
    }
    return hashes;
  }

  private snapshot(): Snapshot {
    const { job } = this.agent;
    const snapshot: Snapshot = { paths: new Map(), values: new Map() };
    for (const [owner, name, value] of this.fields(true)) {
      const path = pathTo(owner, name);
      try {
        snapshot.values.set(path, { owner, name, json: JSON.stringify(toStored(value)) });
      } catch (error) {
        refuse(
          job,
          `${path} can't be stored, so name only the other fields in the option state: ${messageOf(error)}`,
        );
      }
      pathsIn(value, path, snapshot.paths);
    }
    const owners = [...this.owners.values()].flatMap(({ object, declared }) =>
      declared === true ? [object] : [],
    );
    if ([...owners, ...snapshot.paths.keys()].some(hasHiddenState))
      refuse(
        job,
        "the state has an object with private fields or toJSON, which can't be restored; use plain data",
      );
    return snapshot;
  }
}

/** An agent in a tool inherits the declared state of that tool. */
function ownersOf(
  { runtimeContext, toolsContext }: Contexts,
  state: DurableOptions['state'],
  scope: Scope,
): Map<string, Owner> {
  const owners = new Map<string, Owner>();
  const add = (name: string, object: unknown, declared: Owner['declared']): void => {
    if (!isObject(object) || owners.values().some((owner) => owner.object === object)) return;
    const isIgnored = state === false || isLarge(object) || (hasClass(object) && actsAsClient(object));
    if (declared || !isIgnored) owners.set(name, { object, declared });
  };
  const around =
    scope.outer &&
    watchesByScope
      .get(scope.outer)
      ?.values()
      .find(({ id }) => id === scope.id);
  for (const [name, { object, declared }] of around?.owners ?? [])
    if (declared) add(`outer.${name}`, object, declared);
  const declared = Array.isArray(state) ? (state as string[]) : state === true;
  if (!Array.isArray(state)) add('state', state, true);
  add('runtimeContext', runtimeContext, declared);
  for (const [tool, context] of Object.entries(toolsContext ?? {}))
    add(`toolsContext.${tool}`, context, declared);
  return owners;
}

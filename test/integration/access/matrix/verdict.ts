import type { Observation } from './cells.ts';
import type { Caller } from './configurations.ts';
import { ENDED } from './life.ts';
import type { Marker } from './markers.ts';
import type { Operation } from './operation.ts';
import { admissionOf } from './operation.ts';
import { scan } from './scan.ts';
import { SEES } from './table.ts';

/** What a refusal must name: a credential; or a grant, the answerers, what a task token allows, or the namespace. */
const CURES = {
  401: /token|credentials/,
  403: new RegExp(
    [
      /"(be|publish|work|read|manage|admin)"|admin: \[|permission (to )?(read|manage)|that \S+ may be/,
      /may not (be the agent|publish|work on|read (?!the )|administer \(\w+\))/,
      /answerers|task token (does not allow|only allows)|default namespace/,
    ]
      .map(({ source }) => source)
      .join('|'),
  ),
};

/** Ids are in many fields, and a sub-task is a task with all its fields. */
const ANYWHERE = ['id', 'subtask'];

/** Compares what a caller has got from an operation with the table, and describes each difference. */
export function faultsOf(
  operation: Operation,
  caller: Caller,
  observations: readonly Observation[],
  references: ReadonlyMap<string, string>,
): string[] {
  return [
    ...new Set([
      ...admissionFaults(operation, caller, observations),
      ...contentFaults(operation, caller, observations, references),
    ]),
  ];
}

/** The classes that a caller must get from an operation. */
export function requiredOf(operation: Operation, caller: Caller): string[] {
  if (caller.isVariant || admissionOf(operation, caller) !== 'yes') return [];
  const shown = operation.shows?.split(' ') ?? [];
  return shown.filter((content) => SEES[content]![columnOf(operation, caller)] === 'yes');
}

/** The column of `SEES` that applies. */
export function columnOf({ leases }: Operation, { sees }: Caller): string {
  return leases && sees === 'worker' ? 'lease' : sees;
}

function* admissionFaults(operation: Operation, caller: Caller, observations: readonly Observation[]) {
  const admission = admissionOf(operation, caller);
  for (const { call, task, hasChanged } of observations) {
    const { status, message } = call;
    const isDenied = status === 401 || status === 403;
    if (status === 429 || (admission === 'yes' && isDenied)) yield `is refused with ${status}: ${message}`;
    else if (admission === '-' && !call.isRefused && !operation.mayBeIgnored)
      yield `is admitted (${status}) ${message}`;
    else if (admission === '-' && caller.may === 'stranger' && status !== 401)
      yield `gets ${status} instead of 401`;
    else if (isDenied && !CURES[status].test(message))
      yield `is refused without a permission or setting: ${message}`;
    if (hasChanged && (admission === '-' || admission === '0' || call.isRefused))
      yield `changes a task that is ${task.state}`;
    if (hasChanged === false && admission === 'yes' && !isDenied)
      yield `has no effect (${status}) ${message}`;
  }
  const errors = observations
    .map(({ call }) => call)
    .filter(({ status }) => status === 'failed' || status === 404);
  if (admission === 'yes' && !operation.fails && errors.length === observations.length)
    yield `never succeeds: ${errors[0]?.message}`;
}

function* contentFaults(
  operation: Operation,
  caller: Caller,
  observations: readonly Observation[],
  references: ReadonlyMap<string, string>,
) {
  const column = columnOf(operation, caller);
  const missing = new Set(requiredOf(operation, caller));
  for (const { call, task } of observations)
    for (const { path, classes, markers, isUndeclared } of call.documents.flatMap((one) =>
      scan(one, references),
    )) {
      if (isUndeclared) yield `${path}: is not in the schema of the response`;
      // A response may repeat the id that the request has named.
      const forbidden = markers.filter(
        (marker) =>
          !maySee(caller, column, marker) && !(marker.content === 'id' && call.sent.includes(task.id)),
      );
      for (const { content, owner } of forbidden)
        yield `${path}: shows ${content}${owner === task.owner || owner === 'all' ? '' : ` of ${owner}`}`;
      if (forbidden.length === 0 && classes?.length && classes.every((one) => SEES[one]?.[column] === '-'))
        yield `${path}: is set, and has only ${classes.join(', ')}`;
      for (const { content } of markers) {
        missing.delete(content);
        if (!ANYWHERE.includes(content) && classes && !classes.includes(content) && !classes.includes('any'))
          yield `${path}: has ${content}, which its row in the fields lacks`;
      }
    }
  if (missing.size > 0 && observations.some(({ call }) => !call.isRefused))
    yield `lacks ${[...missing].join(', ')}`;
}

function maySee(caller: Caller, column: string, { content, owner, state }: Marker): boolean {
  const ownName = caller.taskToken ? caller.aimsAt : caller.name;
  if (['requester', 'user', 'token'].includes(column) && owner !== 'all' && owner !== ownName) return false;
  const cell = SEES[content]![column];
  if (cell === 'ended') return ENDED.includes(state as never);
  if (cell === 'dead') return state === 'dead' || state === 'failed';
  return cell !== '-';
}

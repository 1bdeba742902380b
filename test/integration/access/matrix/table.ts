/**
 * Who may do what, and who may see what. The source is docs/reference/access.md, and never the broker's behavior.
 * [configurations.ts](configurations.ts) describes the callers of each column.
 */

/**
 * Each operation needs one of these rights. It is aimed at a task of the requester, or of the user.
 *
 * - `yes`: the call is admitted, and a change takes effect.
 * - `-`: the call is refused, or the task is hidden. Nothing changes.
 * - `0`: the call may be admitted, but changes nothing about these tasks.
 * - `?`: the call may be refused or filtered, so only {@link SEES} applies.
 * - `skip`, only as an exception in a row: the case does not apply, and the call is not made.
 *
 * A task token counts only at the routes that take one, and is `-` elsewhere.
 */
export const MAY = parse(`
                  stranger unnamed peer requester user visitor guest delegate helper worker auditor clerk operator tenant agent admin
anyone            yes      yes     yes  yes       yes  yes     yes   yes      yes    yes    yes     yes   yes      yes    yes   yes
credential        -        yes     yes  yes       yes  -       -     -        -      yes    yes     yes   yes      yes    yes   yes
filtered          -        ?       ?    ?         ?    -       -     -        -      ?      ?       ?     ?        0      yes   yes
mailbox           -        -       yes  yes       yes  -       -     -        -      yes    yes     yes   yes      0      yes   yes
publish           -        -       yes  yes       yes  -       -     -        -      -      -       -     -        0      yes   yes
beRequester       -        -       -    yes       yes  -       -     -        -      -      -       -     -        0      yes   yes
work              -        -       -    -         -    -       -     -        -      yes    -       -     -        0      yes   yes
workOrManage      -        -       -    -         -    -       -     -        -      yes    -       yes   yes      0      yes   yes
othersLease       -        0       0    0         0    -       -     -        -      0      0       0     0        0      0     0
task              -        -       -    yes       yes  yes     yes   yes      yes    yes    yes     ?     yes      -      yes   yes
payload           -        -       -    yes       yes  yes     yes   yes      yes    yes    yes     ?     yes      -      yes   yes
events            -        -       -    yes       yes  yes     yes   yes      yes    -      -       yes   yes      -      yes   yes
stepResults       -        -       -    ?         ?    -       -     -        -      -      -       ?     yes      -      yes   yes
read              -        -       -    -         -    -       -     -        -      yes    yes     -     yes      0      yes   yes
listMailbox       -        -       ?    ?         ?    -       -     -        -      yes    yes     ?     yes      0      yes   yes
listRequester     -        -       ?    yes       yes  -       -     -        -      ?      ?       ?     ?        0      yes   yes
listQuestions     -        ?       ?    ?         yes  -       -     -        -      ?      ?       yes   yes      0      yes   yes
searchMailbox     -        -       ?    ?         ?    -       -     -        -      ?      ?       yes   yes      0      yes   yes
sumMailbox        -        -       ?    -         ?    -       -     -        -      -      -       yes   yes      0      yes   yes
cancel            -        -       -    yes       yes  -       yes   yes      yes    -      -       yes   yes      -      yes   yes
wake              -        -       -    -         -    -       -     -        -      -      -       yes   yes      -      yes   yes
runAgain          -        -       -    yes       yes  -       -     -        -      -      -       -     -        -      yes   yes
answer            -        -       -    -         -    -       -     yes      yes    -      -       yes   yes      -      yes   yes
answerAsRequester -        -       -    yes       yes  -       yes   -        yes    -      -       -     -        -      yes   yes
answerAsEither    -        -       -    yes       yes  -       yes   yes      yes    -      -       yes   yes      -      yes   yes
answerAsClerk     -        -       -    -         -    -       -     -        -      -      -       yes   -        -      -     -
repair            -        -       -    -         -    -       -     -        -      -      -       yes   yes      0      -     yes
manage            -        -       -    -         -    -       -     -        -      -      -       yes   yes      0      -     yes
listAgents        -        -       -    -         -    -       -     -        -      -      -       -     -        0      yes   yes
metrics           -        -       -    -         -    -       -     -        -      -      -       -     -        -      yes   yes
administer        -        -       -    -         -    -       -     -        -      -      -       -     -        0      -     yes
platform          -        -       -    -         -    -       -     -        -      -      -       -     -        -      -     yes
`);

/**
 * Each field of a response has one or more of these classes of content. Requesters, users and the holders of task
 * tokens see only their own tasks. `lease` is a worker with the task's lease.
 *
 * - `yes`: the caller gets it from each operation that admits the caller and shows the class.
 * - `-`: the caller never gets it, and a field that has only such classes is absent.
 * - `ended`, `dead`: the caller may get it only for an ended task, or only for a dead letter.
 * - `?`: the caller may get it.
 */
export const SEES = parse(`
           nobody  requester  user  token  worker  lease  auditor  clerk  operator  agent
card       -       yes        yes   -      yes     ?      yes      yes    yes       yes
upload     -       yes        yes   -      yes     ?      yes      yes    yes       yes
id         -       yes        yes   ?      yes     yes    yes      yes    yes       yes
payload    -       yes        yes   yes    yes     yes    yes      ended  yes       yes
header     -       yes        yes   yes    yes     yes    yes      ended  yes       yes
output     -       yes        yes   yes    -       yes    -        yes    yes       yes
progress   -       yes        yes   yes    -       -      -        yes    yes       yes
question   -       yes        yes   yes    -       yes    -        yes    yes       yes
answer     -       yes        yes   yes    -       yes    -        yes    yes       yes
result     -       yes        yes   yes    -       -      -        yes    yes       yes
permanent  -       yes        yes   yes    -       -      dead     yes    yes       yes
reason     -       yes        ?     ?      -       -      -        yes    yes       yes
exception  -       yes        -     -      -       ?      dead     yes    yes       yes
stack      -       -          -     -      -       ?      dead     -      yes       yes
step       -       yes        yes   yes    -       yes    -        yes    yes       yes
stepError  -       yes        -     -      -       yes    -        yes    yes       yes
stepResult -       -          -     -      -       yes    -        -      yes       yes
state      -       -          -     -      -       yes    -        -      ?         ?
hold       -       -          -     -      -       ?      -        ?      yes       yes
warning    -       -          -     -      -       ?      -        ?      yes       yes
subtask    -       -          -     -      -       -      -        -      -         ?
secret     -       -          -     -      -       -      -        -      -         -
`);

/** The cells by row and column. */
export type Table = Readonly<Record<string, Readonly<Record<string, string>>>>;

function parse(text: string): Table {
  const [columns = [], ...rows] = text
    .trim()
    .split('\n')
    .map((line) => line.split(/\s+/));
  return Object.fromEntries(
    rows.map(([name, ...cells]) => {
      if (cells.length !== columns.length) throw new Error(`the row ${name} has ${cells.length} cells`);
      return [name, Object.fromEntries(columns.map((column, at) => [column, cells[at]]))];
    }),
  );
}

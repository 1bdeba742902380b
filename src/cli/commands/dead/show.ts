import { deadMailbox, sourceMailbox } from '../../../core/mailbox-name.ts';
import { HubError } from '../../../std/errors.ts';
import type { ListedStep } from '../../../wire/native/streams/step-list.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { commandWith } from '../../../client/tasks/task-commands.ts';
import { forbidsReplay } from '../../output/replay-advice.ts';
import { stepColumns, stepRows, stepView } from '../../output/step-views.ts';
import { stepsOf } from '../../steps.ts';
import { getTask } from '../../tasks.ts';
import { taskFields, taskView } from '../../output/views.ts';

/** `agenthub dead show` */
export function addDeadShow(dead: Command, cli: Cli): void {
  const command = dead
    .command('show')
    .description(
      'Show a dead letter, with its payload, its steps, and the error, stack trace and executor of its last attempt',
    )
    .argument('<mailbox>', 'mailbox that the task was sent to')
    .argument('<id>', 'id of the task')
    .examples(['agenthub dead show planner order-17', 'one dead letter of the planner'])
    .action(async (mailbox: string, id: string) => {
      using broker = cli.caller(command);
      const request = { taskId: id, mailbox: deadMailbox(sourceMailbox(mailbox)), includeTask: true };
      const { info, view } = (await getTask(broker, request)) ?? {};
      if (info?.state !== 'dead') throw new HubError('not_found', `no dead letter ${id} of ${mailbox}`);
      const steps = await stepsOf(cli, broker, info);
      const selectors = selectorsOf(steps);
      const views = steps.map((step) => stepView({ ...step, result: undefined }));
      const output = cli.output(command);
      const now = cli.clock.now();
      output.item(
        { ...taskView(info), rerunId: view?.rerunId || undefined, ...(steps.length > 0 && { steps: views }) },
        { ...taskFields(info, now), 'run again as': view?.rerunId },
      );
      if (output.json || steps.length === 0) return;
      const columns = stepColumns(now).toSpliced(2, 0, {
        head: 'FROM',
        value: ({ step }) => selectors.get(step.id) ?? '',
      });
      output.formatted(`\n${output.table(stepRows(steps), columns)}`);
      if (selectors.size === 0 || (view?.task && forbidsReplay(view.task))) return;
      const replay = commandWith('agenthub dead replay --from <FROM>', sourceMailbox(mailbox), id);
      output.line(`To repeat a step whose result was wrong: ${replay}`);
    });
}

/** For the id of each step: the simplest value of `dead replay --from` that matches no other step. */
function selectorsOf(listed: readonly ListedStep[]): Map<string, string> {
  const steps = listed.filter(({ kind }) => kind === 'step');
  const candidates = new Map(steps.map(({ id, name, key }) => [id, key ? [name, `${name}:${key}`] : [name]]));
  const matches = Map.groupBy([...candidates.values()].flat(), (text) => text);
  const isUnique = (text: string): boolean => matches.get(text)!.length === 1;
  return new Map([...candidates].map(([id, texts]) => [id, texts.find(isUnique) ?? id]));
}

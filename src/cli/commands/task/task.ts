import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addTaskAnswer } from './answer.ts';
import { addTaskCancel } from './cancel.ts';
import { addTaskErase } from './erase.ts';
import { addTaskErasures } from './erasures.ts';
import { addTaskFollow } from './follow.ts';
import { addTaskGet } from './get.ts';
import { addTaskList } from './list.ts';
import { addTaskPublish } from './publish.ts';
import { addTaskPurge } from './purge.ts';
import { addTaskRerun } from './rerun.ts';
import { addTaskResult } from './result.ts';
import { addTaskSearch } from './search.ts';
import { addTaskTree } from './tree.ts';
import { addTaskWake } from './wake.ts';
import { addTaskWhy } from './why.ts';

/** `agenthub task` */
export function addTask(program: Command, cli: Cli): void {
  const task = program
    .command('task')
    .description(
      'Publish, follow, answer, wake, inspect, rerun, cancel or erase tasks, or consume their results',
    );
  addTaskPublish(task, cli);
  addTaskFollow(task, cli);
  addTaskAnswer(task, cli);
  addTaskWake(task, cli);
  addTaskGet(task, cli);
  addTaskWhy(task, cli);
  addTaskTree(task, cli);
  addTaskList(task, cli);
  addTaskSearch(task, cli);
  addTaskRerun(task, cli);
  addTaskCancel(task, cli);
  addTaskPurge(task, cli);
  addTaskErase(task, cli);
  addTaskErasures(task, cli);
  addTaskResult(task, cli);
}

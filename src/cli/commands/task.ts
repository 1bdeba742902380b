import type { Command } from 'commander';
import type { Cli } from '../cli.ts';
import { addTaskAnswer } from './task-answer.ts';
import { addTaskCancel } from './task-cancel.ts';
import { addTaskFollow } from './task-follow.ts';
import { addTaskGet } from './task-get.ts';
import { addTaskList } from './task-list.ts';
import { addTaskPublish } from './task-publish.ts';
import { addTaskPurge } from './task-purge.ts';
import { addTaskResult } from './task-result.ts';
import { addTaskSearch } from './task-search.ts';
import { addTaskTree } from './task-tree.ts';
import { addTaskWhy } from './task-why.ts';

/** `agenthub task` */
export function addTask(program: Command, cli: Cli): void {
  const task = program
    .command('task')
    .description('Publish, follow, answer, inspect or cancel tasks, or consume their results');
  addTaskPublish(task, cli);
  addTaskFollow(task, cli);
  addTaskAnswer(task, cli);
  addTaskGet(task, cli);
  addTaskWhy(task, cli);
  addTaskTree(task, cli);
  addTaskList(task, cli);
  addTaskSearch(task, cli);
  addTaskCancel(task, cli);
  addTaskPurge(task, cli);
  addTaskResult(task, cli);
}

/** Makes an agent of Vercel's AI SDK durable. Needs the package `ai`. */
export { approvals } from './approvers.ts';
export type { Answerers, ApprovalRequest, ToolDecision } from './approvers.ts';
export { durable } from './settings.ts';
export { toolStep } from './tool-step.ts';
export type { ToolStep } from './tool-step.ts';
export { uiStreamHandler } from './ui-stream-handler.ts';
export type { UiStream } from './ui-stream-handler.ts';
export type { DurableOptions, ModelUsage, Output } from './options.ts';

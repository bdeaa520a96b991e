/** What an operator can do: always a dry run first, then a reason, then the action. */

export { type Action, checkUnchanged, type Preview } from "./action";
export type { Filter } from "./command";
export { CommandLine } from "./CommandLine";
export { GroupActions } from "./GroupActions";
export { ActionButton, openAction } from "./open";
export { RestartAction } from "./Restart";
export { shellCommand, words } from "./shell";
export { findSuspension, SuspensionButton, targetName, useCanSuspend } from "./suspensions";
export { TransactionActions } from "./TransactionActions";

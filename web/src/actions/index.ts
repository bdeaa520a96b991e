/** What an operator can do: always a dry run first, then a reason, then the action. */

export { type Action, checkUnchanged, type Preview } from "./action";
export { CommandLine } from "./CommandLine";
export { GroupActions } from "./GroupActions";
export { ActionButton, openAction } from "./open";
export { shellCommand, words } from "./shell";
export { TransactionActions } from "./TransactionActions";

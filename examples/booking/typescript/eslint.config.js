export { default } from "../../../sdks/typescript/eslint.config.js";

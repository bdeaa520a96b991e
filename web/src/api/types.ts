/** The types of the HTTP API, which `npm run types` generates from the OpenAPI document. */
export type * from "../../../sdks/typescript/src/wire";

// Prisma 8 has packages of its own, which only a module in this directory can import.

import { defineContract, postgres15, postgresDriver } from "@prisma/orm-postgres/contract-builder";
import postgres from "@prisma/orm-postgres/runtime";

export { Pool } from "pg";

const requiredCapabilities = [...postgres15, ...postgresDriver];
const contract = defineContract({ requiredCapabilities }, ({ field, model, type }) => ({
  models: { item: model("item", { fields: { id: field.column(type.Int()).id() } }) },
}));

export const openPrisma8 = (options) =>
  postgres({ contract, verifyContractSignature: false, ...options });

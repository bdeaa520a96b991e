import { migrations } from "handfast";

const url = process.env.DATABASE_URL;

export default {
  dialect: url.startsWith("mysql") ? "mysql" : "postgresql",
  schema: "drizzle-schema.js",
  dbCredentials: { url },
  tablesFilter: migrations.tablesFilter(),
};

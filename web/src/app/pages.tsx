/** Which page an address shows. */
import type { ComponentChildren } from "preact";
import { AuditTrailPage } from "../pages/audit";
import { FlowsPage } from "../pages/flows";
import { GroupsPage } from "../pages/groups";
import { KeysPage } from "../pages/keys";
import { LocksPage } from "../pages/locks";
import { OverviewPage } from "../pages/overview";
import { ProjectionsPage } from "../pages/projections";
import { SagaPage } from "../pages/saga";
import { SagasPage } from "../pages/sagas";
import { SearchPage } from "../pages/search";
import { StreamPage } from "../pages/stream";
import { StreamsPage } from "../pages/streams";
import { TransactionPage } from "../pages/transaction";
import { TransactionsPage } from "../pages/transactions";
import { WorkersPage } from "../pages/workers";
import { href, type Route } from "../router";
import { Card, Empty, PageHeader } from "../ui";

/** The page of an address. */
export function pageOf({ section, name }: Route): ComponentChildren {
  switch (section) {
    case "":
    case "overview":
      return <OverviewPage />;
    case "transactions":
      return name ? <TransactionPage gid={name} /> : <TransactionsPage />;
    case "sagas":
      return name ? <SagaPage name={name} /> : <SagasPage />;
    case "workers":
      return <WorkersPage />;
    case "locks":
      return <LocksPage />;
    case "keys":
      return <KeysPage />;
    case "streams":
      return name ? <StreamPage name={name} /> : <StreamsPage />;
    case "groups":
      return <GroupsPage />;
    case "flows":
      return <FlowsPage />;
    case "projections":
      return <ProjectionsPage />;
    case "audit":
      return <AuditTrailPage />;
    case "search":
      return <SearchPage />;
    default:
      return <NoPage />;
  }
}

function NoPage() {
  return (
    <>
      <PageHeader title="No such page" />
      <Card>
        <Empty icon="search" title="The console has nothing at this address">
          Search for an id, or go to the <a href={href("")}>overview</a>.
        </Empty>
      </Card>
    </>
  );
}

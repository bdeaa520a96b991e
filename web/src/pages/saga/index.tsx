/** One saga: its runs, its definition, and a form that starts it. */
import { ActionButton, SuspensionButton } from "../../actions";
import {
  path,
  type Saga,
  type SagaLine,
  type SagaRuns,
  type Suspension,
  useCan,
  useLive,
} from "../../api";
import { href, setQuery, useRoute } from "../../router";
import { Card, Loaded, PageHeader, Segments } from "../../ui";
import { Suspensions } from "../overview/Suspensions";
import { Definition } from "./Definition";
import { deletion } from "./deletion";
import { Queue } from "./Queue";
import { Runs } from "./Runs";
import "./saga.css";
import { Start } from "./Start";
import { hasAction, StepCalls } from "./StepCalls";

function VersionChoice({
  versions,
  startable,
  shown,
  runs,
}: {
  versions: number[];
  /** The versions that are not withdrawn, once they are known. */
  startable?: number[];
  shown: string;
  runs?: SagaRuns;
}) {
  const label = (version: number) => {
    const open = runs?.versions.find((one) => one.version === version)?.open;
    const notes = [
      version === startable?.at(-1) && "latest",
      startable?.includes(version) === false && "withdrawn",
      open && `${open} open`,
    ].filter(Boolean);
    return `Version ${version}${notes.length > 0 ? ` (${notes.join(", ")})` : ""}`;
  };
  return (
    <select
      aria-label="Version"
      class="saga-version"
      value={shown}
      onChange={(event) => setQuery({ version: event.currentTarget.value }, { replace: false })}
    >
      {[...versions].reverse().map((version) => (
        <option key={version} value={version}>
          {label(version)}
        </option>
      ))}
    </select>
  );
}

function OneSaga({ name }: { name: string }) {
  const { query } = useRoute();
  const mayStart = useCan("write");
  // Without a version in the address, the page stays with the one it got.
  const saga = useLive<Saga>(
    path`v1/sagas/${name}`,
    { version: query.version },
    { everyMs: 0, exact: true },
  );
  const definition = saga.data?.definition;
  const runs = useLive<SagaRuns>(definition ? path`v1/sagas/${name}/runs` : null);
  const sagas = useLive<SagaLine[]>(definition ? "v1/sagas" : null);
  const suspensions = useLive<Suspension[]>(definition ? "v1/suspensions" : null).data;
  const resources = definition?.branches.filter(hasAction).map((branch) => branch.resource);
  const concernsSaga = ({ saga, resource }: Suspension) =>
    resource === undefined ? saga === name : resources?.includes(resource);
  const startable = sagas.data?.find((line) => line.name === name)?.versions;
  const versions = runs.data?.versions.map((one) => one.version);
  const tabs = [
    { value: "runs", label: "Runs" },
    { value: "definition", label: "Definition" },
  ];
  if (mayStart) tabs.push({ value: "start", label: "Start a run" });
  const tab = tabs.find(({ value }) => value === query.tab)?.value ?? "runs";
  const show = (value: string) =>
    setQuery({ tab: value === "runs" ? "" : value }, { replace: false });
  return (
    <>
      <PageHeader
        title={name}
        mono
        back={{ href: href("sagas"), label: "Sagas" }}
        description={definition?.description}
        actions={
          definition && (
            <>
              <VersionChoice
                versions={versions ?? [definition.version]}
                startable={startable}
                shown={String(definition.version)}
                runs={runs.data}
              />
              <Segments label="View" value={tab} options={tabs} onChange={show} />
              {suspensions && (
                <SuspensionButton target={{ saga: name }} suspensions={suspensions} small={false} />
              )}
              <ActionButton label="Delete" action={deletion(name)} small={false} />
            </>
          )
        }
      />
      {!saga.data && (
        <Card flush>
          <Loaded live={saga}>{() => null}</Loaded>
        </Card>
      )}
      <Suspensions all={suspensions?.filter(concernsSaga) ?? []} />
      {definition && tab === "runs" && (
        <>
          <Queue saga={name} />
          <Runs definition={definition} live={runs} />
          <StepCalls
            definition={definition}
            latestVersion={startable?.at(-1)}
            suspensions={suspensions}
          />
        </>
      )}
      {saga.data && tab === "definition" && <Definition saga={saga.data} />}
      {definition && mayStart && (
        <Start key={definition.version} definition={definition} hidden={tab !== "start"} />
      )}
    </>
  );
}

/** The page of the saga `name`. */
export function SagaPage({ name }: { name: string }) {
  return <OneSaga key={name} name={name} />;
}

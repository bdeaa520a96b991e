import { useState } from "preact/hooks";
import type { Sample } from "../../api";
import { Card, clock, duration, type Tone } from "../../ui";

/** One line. It has a gap where there is no value. */
interface Series {
  name: string;
  tone: Tone;
  value: (sample: Sample) => number | undefined;
}

interface Props {
  title: string;
  samples: Sample[];
  /** The first is solid and the second dashed, so that colour is not the only signal. */
  series: [Series, Series];
  format: (value: number) => string;
  span: number;
  end: number;
}

/** The least round number that is not below `value`, and whose half is round, too. */
function roundUp(value: number): number {
  const unit = 10 ** Math.floor(Math.log10(Math.max(value, 2)));
  return unit * ([2, 4, 6, 8].find((step) => step * unit >= value) ?? 10);
}

/** The stretches without a gap, each as its points. */
function stretches(points: ([number, number] | undefined)[]): [number, number][][] {
  const all: [number, number][][] = [[]];
  for (const point of points) {
    if (point) all.at(-1)?.push(point);
    else all.push([]);
  }
  return all.filter((stretch) => stretch.length > 0);
}

function Line({ parts, tone, isFirst }: { parts: number[][][]; tone: Tone; isFirst: boolean }) {
  // The last step makes a single point visible.
  const line = parts.map((part) => `M${part.join("L")}h0`).join("");
  const area = parts.map((part) => `M${part[0]?.[0]},100L${part.join("L")}V100Z`).join("");
  return (
    <g class={`tone-${tone}`}>
      {isFirst && <path class="overview-area" d={area} />}
      <path class={`overview-line ${isFirst ? "" : "dashed"}`} d={line} />
    </g>
  );
}

/** Where the pointer is, from 0 at the left to 100. */
function percent(event: PointerEvent): number {
  const { left, width } = (event.currentTarget as Element).getBoundingClientRect();
  return ((event.clientX - left) / width) * 100;
}

/** Two lines over time. The legend has the values under the pointer, or the last ones. */
export function Chart({ title, samples, series, format, span, end }: Props) {
  const [pointed, setPointed] = useState<number>();
  const most = Math.max(...series.flatMap(({ value }) => samples.map((one) => value(one) ?? 0)));
  const top = roundUp(most);
  const x = (ms: number) => 100 - ((end - ms) / span) * 100;
  const chosen = samples.find(({ at_ms }) => x(at_ms) >= (pointed ?? 100)) ?? samples.at(-1);
  const said = ({ value }: Series) => {
    const found = chosen && value(chosen);
    return found === undefined ? "–" : format(found);
  };
  const parts = ({ value }: Series) =>
    stretches(
      samples.map((one) => {
        const found = value(one);
        return found === undefined ? undefined : [x(one.at_ms), 100 - (found / top) * 100];
      }),
    );
  return (
    <Card title={title}>
      <div class="overview-chart small">
        <div class="overview-scale muted" aria-hidden="true">
          {[top, top / 2, 0].map((value) => (
            <span key={value}>{value === 0 ? 0 : format(value)}</span>
          ))}
        </div>
        <svg
          viewBox="0 0 100 100"
          preserveAspectRatio="none"
          role="img"
          aria-label={`${title} in the last ${duration(span)}: at most ${format(most)}`}
          onPointerMove={(event) => setPointed(percent(event))}
          onPointerLeave={() => setPointed(undefined)}
        >
          <path class="overview-grid" d="M0,0H100M0,50H100M0,100H100" />
          {series.map((one, at) => (
            <Line key={one.name} parts={parts(one)} tone={one.tone} isFirst={at === 0} />
          ))}
          {pointed !== undefined && chosen && (
            <path class="overview-cursor" d={`M${x(chosen.at_ms)},0V100`} />
          )}
        </svg>
        <div class="overview-times muted">
          <span>{duration(span)} before</span>
          <span>{chosen && clock(chosen.at_ms)}</span>
        </div>
      </div>
      <div class="overview-legend small">
        {series.map((one, at) => (
          <span key={one.name}>
            <i class={`tone-${one.tone} ${at === 0 ? "" : "dashed"}`} />
            <span class="muted">{one.name}</span> <strong>{said(one)}</strong>
          </span>
        ))}
      </div>
    </Card>
  );
}

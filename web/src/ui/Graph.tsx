// Draws boxes with any content, and arrows in the order in which they run.

import type { ComponentChildren, JSX } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";

import "./graph.css";
import { type GraphNode, type GraphOptions, layoutGraph } from "./graphLayout";

/** A box of a graph. */
export interface GraphBox extends GraphNode {
  readonly content: ComponentChildren;
  readonly class?: string;
  /** It has not happened: the box and the arrows to it are dashed. */
  readonly dashed?: boolean;
}

interface Props extends GraphOptions {
  readonly label: string;
  readonly nodes: readonly GraphBox[];
  /** Its last boxes matter most, so it runs down rather than hide any. */
  readonly whole?: boolean;
}

/** Room for the focus ring of a box. */
const MARGIN = 4;
/** The frame's padding and the margin, on both sides. */
const PADDING = 32;
/** In a narrower frame, nothing should have to be scrolled sideways. */
const NARROW = 600;

/** Without a `direction`, it runs to the right, or down if that hides much less of it. */
export function Graph({ label, nodes, whole, ...options }: Props): JSX.Element {
  const arrow = useId();
  const frame = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState(Infinity);
  useLayoutEffect(() => {
    const measure = (): void => {
      setRoom(frame.current?.clientWidth ?? Infinity);
    };
    const observer = new ResizeObserver(measure);
    if (frame.current) observer.observe(frame.current);
    measure();
    return () => {
      observer.disconnect();
    };
  }, []);
  let layout = layoutGraph(nodes, options);
  if (!options.direction && layout.width > (whole || room < NARROW ? room - PADDING : room * 1.5)) {
    const down = layoutGraph(nodes, { ...options, direction: "down" });
    if (down.width < layout.width) layout = down;
  }
  const size = { width: options.width, height: options.height };
  const dashed = new Set(nodes.filter((node) => node.dashed).map((node) => node.id));
  const line = (id: string): string => (dashed.has(id) ? "graph-dashed" : "");
  return (
    <div class="graph" ref={frame} role="group" aria-label={label} tabIndex={0}>
      <svg width={layout.width + 2 * MARGIN} height={layout.height + 2 * MARGIN} role="none">
        <marker id={arrow} markerWidth="5" markerHeight="6" refX="5" refY="3" orient="auto">
          <path class="graph-arrow" d="M0 0.5L5 3L0 5.5z" />
        </marker>
        <g transform={`translate(${String(MARGIN)} ${String(MARGIN)})`}>
          {layout.edges.map(({ path, to }) => (
            <path
              key={path}
              class={`graph-edge ${line(to)}`}
              d={path}
              marker-end={`url(#${arrow})`}
            />
          ))}
          {layout.nodes.map(({ id, x, y }, at) => (
            <foreignObject key={id} x={x} y={y} {...size}>
              <div class={`graph-box ${line(id)} ${nodes[at]?.class ?? ""}`}>
                {nodes[at]?.content}
              </div>
            </foreignObject>
          ))}
        </g>
      </svg>
    </div>
  );
}

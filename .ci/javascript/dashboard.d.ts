// Declares what the checked dashboard scripts use from the unchecked ones and from the management API.

interface EventView {
  at: string;
  kind: string;
  text: string;
  member?: string | null;
  members?: string[];
  by?: string | null;
  address?: string | null;
  code?: string | null;
  cause?: string | null;
  death_cause?: string | null;
  correlation?: string | null;
  keys?: string[];
}

declare const reordered: Set<Node>;
declare function byId(id: string): HTMLElement;
declare function clock(at: string): string;
declare function isRefusal(event: EventView): boolean;
declare function withLocalTimes(text: string): string;

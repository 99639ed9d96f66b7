/** Menu that chooses the caption property of each displayed label. */

import { drawing } from "../graph/drawing.js";
import { NodeSymbol } from "../graph/looks.js";
import { chooseCaption, chosenCaptions, inReadingOrder } from "../graph/names.js";
import { Menu } from "../parts.js";
import { showsTypes } from "./picture.js";

export function CaptionMenu() {
  const keysOfLabel = new Map<string, Set<string>>();
  for (const { labels, properties } of drawing.value.nodes.values()) {
    for (const label of labels) {
      const keys = keysOfLabel.get(label) ?? new Set();
      for (const key of Object.keys(properties)) keys.add(key);
      keysOfLabel.set(label, keys);
    }
  }
  return (
    <Menu title="Captions" isNarrow>
      {[...keysOfLabel].map(([label, keys]) => (
        <label key={label}>
          <NodeSymbol label={label} /> <span class="name">{label}</span>
          <select
            aria-label={`Caption of ${label}`}
            onChange={(event) => chooseCaption(label, event.currentTarget.value)}
          >
            <option value="">Automatic</option>
            {inReadingOrder([...keys]).map((key) => (
              <option key={key} value={key} selected={key === chosenCaptions.value.get(label)}>
                {key}
              </option>
            ))}
          </select>
        </label>
      ))}
      <label>
        <input
          type="checkbox"
          checked={showsTypes.value}
          onChange={(event) => (showsTypes.value = event.currentTarget.checked)}
        />
        Relationship types
      </label>
    </Menu>
  );
}

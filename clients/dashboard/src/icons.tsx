/** SVG icons, drawn in the current text colour. */

import type { ComponentChildren } from "preact";

function Icon({ size = 16, children }: { size?: number; children: ComponentChildren }) {
  return (
    <svg
      class="icon"
      width={size}
      height={size}
      viewBox="0 0 16 16"
      fill="none"
      stroke="currentColor"
      stroke-width="1.5"
      stroke-linecap="round"
      stroke-linejoin="round"
      aria-hidden="true"
    >
      {children}
    </svg>
  );
}

export const Logo = () => (
  <svg class="logo" width="18" height="20" viewBox="0 0 18 20" aria-hidden="true">
    <path d="M4 4v12M4 11l10-7M8 8.5l6 7" fill="none" stroke="currentColor" stroke-width="2" />
    {[
      [4, 4],
      [4, 16],
      [14, 4],
      [14, 16],
    ].map(([x, y]) => (
      <circle key={`${x}${y}`} cx={x} cy={y} r="2.4" fill="currentColor" />
    ))}
  </svg>
);

export const WellIcon = () => (
  <svg class="icon" width="20" height="20" viewBox="0 0 20 20" aria-hidden="true">
    <circle cx="10" cy="10" r="9.5" fill="currentColor" />
    <path d="M5.8 10.3l2.9 2.9l5.5-6" fill="none" stroke="var(--ground)" stroke-width="2" />
  </svg>
);

export const WarningIcon = ({ size = 20 }: { size?: number }) => (
  <svg class="icon trouble" width={size} height={size} viewBox="0 0 20 20" aria-hidden="true">
    <path
      d="M10 1.5L19 18H1z"
      fill="currentColor"
      stroke="currentColor"
      stroke-width="1.5"
      stroke-linejoin="round"
    />
    <path d="M10 7v5.5M10 14.8v.8" stroke="var(--band)" stroke-width="2" />
  </svg>
);

export const StoppedIcon = () => (
  <svg class="icon" width="20" height="20" viewBox="0 0 20 20" aria-hidden="true">
    <path d="M6 .8h8l5.2 5.2v8L14 19.2H6L.8 14V6z" fill="currentColor" />
    <path d="M6.8 6.8l6.4 6.4M13.2 6.8l-6.4 6.4" stroke="var(--band)" stroke-width="2" />
  </svg>
);

export const LostIcon = () => (
  <svg class="icon" width="20" height="20" viewBox="0 0 20 20" aria-hidden="true">
    <circle
      cx="10"
      cy="10"
      r="8.5"
      fill="none"
      stroke="currentColor"
      stroke-width="1.8"
      stroke-dasharray="3.3 2.04"
    />
  </svg>
);

export const SearchIcon = () => (
  <Icon>
    <circle cx="7" cy="7" r="4.5" />
    <path d="M10.5 10.5L14 14" />
  </Icon>
);
export const CloseIcon = () => (
  <Icon>
    <path d="M3.5 3.5l9 9M12.5 3.5l-9 9" />
  </Icon>
);
export const CopyIcon = () => (
  <Icon size={14}>
    <rect x="5.5" y="5.5" width="8" height="8" rx="1.5" />
    <path d="M10.5 3.5v-1h-8v8h1" />
  </Icon>
);
export const MinusIcon = () => (
  <Icon>
    <path d="M3 8h10" />
  </Icon>
);
export const PlusIcon = () => (
  <Icon>
    <path d="M3 8h10M8 3v10" />
  </Icon>
);
export const FitIcon = () => (
  <Icon>
    <path d="M3 6V3h3M10 3h3v3M13 10v3h-3M6 13H3v-3" />
  </Icon>
);
export const DownIcon = () => (
  <Icon size={12}>
    <path d="M3 5.5l5 5l5-5" />
  </Icon>
);
export const UpIcon = () => (
  <Icon>
    <path d="M3.5 10.5l4.5-5l4.5 5" />
  </Icon>
);
export const PauseIcon = () => (
  <Icon size={14}>
    <path d="M5 3v10M11 3v10" stroke-width="2" />
  </Icon>
);
export const PlayIcon = () => (
  <Icon size={14}>
    <path d="M4.5 2.5l8.5 5.5l-8.5 5.5z" fill="currentColor" />
  </Icon>
);

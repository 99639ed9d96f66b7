/** Error notification for failed user actions that no other component reports. */

import { signal } from "@preact/signals";
import { KotobaError } from "kotoba-client";
import { isRefusal } from "./cluster/live.js";
import { CloseIcon, WarningIcon } from "./icons.js";

const complaint = signal("");

addEventListener("unhandledrejection", (event) => {
  if (!(event.reason instanceof KotobaError)) return;
  event.preventDefault();
  // The sign-in page handles missing or invalid credentials.
  if (!isRefusal(event.reason)) complaint.value = event.reason.message;
});

export function Complaint() {
  if (!complaint.value) return null;
  return (
    <p class="complaint" role="alert">
      <WarningIcon size={16} />
      <span>{complaint.value}</span>
      <button type="button" class="bare" aria-label="Close" onClick={() => (complaint.value = "")}>
        <CloseIcon />
      </button>
    </p>
  );
}

/** Side panel on both pages, showing either one server or the list of issues. */

import type { ListedMember } from "kotoba-client";
import { IssuesPanel } from "./issues.js";
import { cluster } from "./live.js";
import { MemberPanel } from "./member.js";
import { shown } from "./shown.js";

export function ClusterPanel() {
  if (shown.value === "issues") return <IssuesPanel />;
  const member = shownMember();
  return member ? <MemberPanel key={member.member_id} member={member} /> : null;
}

export function isPanelOpen(): boolean {
  return shown.value === "issues" || shownMember() !== undefined;
}

/** Returns the current state of the selected server. */
function shownMember(): ListedMember | undefined {
  const subject = shown.value;
  if (subject === undefined || subject === "issues") return undefined;
  return cluster.value?.members.find(({ member_id }) => member_id === subject.member_id);
}

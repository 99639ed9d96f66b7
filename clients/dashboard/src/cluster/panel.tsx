/** Beside both pages: what has become of a member, or all that is wrong. */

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

/** As it is by now. */
function shownMember(): ListedMember | undefined {
  const subject = shown.value;
  if (subject === undefined || subject === "issues") return undefined;
  return cluster.value?.members.find(({ member_id }) => member_id === subject.member_id);
}

import { signal } from "@preact/signals";
import type { ListedMember } from "kotoba-client";

/** The subject of the cluster side panel: one server, or the list of issues. */
export const shown = signal<Pick<ListedMember, "member_id"> | "issues">();

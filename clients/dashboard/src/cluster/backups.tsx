/** Backup administration: targets, age, progress, and a form to start a backup. */

import { useSignal } from "@preact/signals";
import type { Backup, BackupJob, BackupJobsAnswer } from "kotoba-client";
import { useEffect } from "preact/hooks";
import { client, pageDatabase } from "../client.js";
import { hasDatabases, listedDatabase } from "../databases.js";
import { Command, Confirm, number, sizeOf } from "../parts.js";
import { durationOf } from "./member.js";

const EVERY_MS = 1_000;
const SHOWN_MAX = 4;
const DAY_S = 86_400;

type Schedule = { readonly everyS?: number; readonly fullEveryS?: number };

const SCHEDULES: Readonly<Record<string, Schedule>> = {
  once: {},
  "every minute": { everyS: 60, fullEveryS: DAY_S },
  hourly: { everyS: 3_600, fullEveryS: 7 * DAY_S },
  daily: { everyS: DAY_S, fullEveryS: 7 * DAY_S },
};

export function Backups() {
  const known = useSignal<BackupJobsAnswer | undefined>(undefined);
  const stopping = useSignal<BackupJob | undefined>(undefined);
  const why = useSignal("");
  const list = async (): Promise<void> => {
    known.value = (await client.request("GET", "/v1/backups")) as BackupJobsAnswer;
  };
  useEffect(() => {
    let timer = 0;
    let isShown = true;
    const look = async (): Promise<void> => {
      // The health banner reports connection failures.
      if (!document.hidden) await list().catch(() => undefined);
      if (isShown) timer = setTimeout(() => void look(), EVERY_MS);
    };
    void look();
    return () => {
      isShown = false;
      clearTimeout(timer);
    };
  }, []);
  const start = (target: string, schedule: Schedule = {}): void => {
    why.value = "";
    client
      .backUp(target, schedule)
      .then(list)
      .catch((error: Error) => (why.value = error.message));
  };
  const { jobs = [], targets } = known.value ?? {};
  return (
    <section class="backups">
      <h2>Backups</h2>
      {targets && jobs.length === 0 && <p class="quiet">None: this cluster is the only copy.</p>}
      {jobs.length > 0 && !jobs.some(covers) && (
        <p class="wrong">No job backs up {pageDatabase}.</p>
      )}
      {jobs.map((job) => (
        <Job
          key={job.id}
          job={job}
          onStart={() => start(job.target)}
          onStop={() => (stopping.value = job)}
        />
      ))}
      {targets?.length === 0 && (
        <>
          <p>Servers write backups only to the targets that they were started with:</p>
          <Command>--backup-targets s3://bucket/graph</Command>
        </>
      )}
      {targets?.[0] !== undefined && <NewBackup targets={targets} onStart={start} />}
      {why.value && (
        <p class="wrong" role="alert">
          {why.value}
        </p>
      )}
      {stopping.value && (
        <Confirm
          title={`Stop the backups${hasDatabases.value ? ` of ${scopeOf(stopping.value)}` : ""} to ${stopping.value.target}?`}
          text="Existing backups stay. The next backup to this target will be a full one."
          action="Stop"
          onConfirm={async () => {
            await client.stopBackupJob(stopping.value?.id ?? "");
            stopping.value = undefined;
            await list();
          }}
          onCancel={() => (stopping.value = undefined)}
        />
      )}
    </section>
  );
}

function covers({ databases }: BackupJob): boolean {
  return databases?.includes(pageDatabase) ?? true;
}

function scopeOf({ databases }: BackupJob): string {
  return databases?.join(", ") ?? "all databases";
}

/** Says how recently a job saved the page's database. */
function savedText(job: BackupJob): string {
  if (!covers(job)) return `Does not include ${pageDatabase}`;
  if (job.upto === null || job.age_s === null) return "Nothing saved yet";
  const isNewer = Date.parse(listedDatabase.value?.created_at ?? "") > parseInt(job.upto);
  return isNewer ? `${pageDatabase} is not saved yet` : `Saved ${durationOf(job.age_s)} ago`;
}

function Job({ job, onStart, onStop }: { job: BackupJob; onStart(): void; onStop(): void }) {
  const schedule = job.every_s === null ? "" : `; again every ${durationOf(job.every_s)}`;
  const lastEnded = job.backups.find(({ ended_at }) => ended_at !== null);
  const troubles = [
    job.backups.find(({ ended_at, detail }) => ended_at === null && detail)?.detail,
    lastEnded?.detail,
    job.doubt,
  ];
  return (
    <div class="job" role="group" aria-label={job.target}>
      <h3>{job.target}</h3>
      {(hasDatabases.value || job.databases) && <p>Backs up {scopeOf(job)}</p>}
      <p>
        <span class="quiet">{savedText(job) + schedule}</span>
        <button type="button" class="link" onClick={onStart}>
          Back up now
        </button>
        <button type="button" class="link" onClick={onStop}>
          Stop…
        </button>
      </p>
      {[...new Set(troubles)].map((text) => text && <p class="wrong">{text}</p>)}
      <ul class="rows">
        {job.backups.slice(0, SHOWN_MAX).map((backup) => (
          <One key={backup.number} backup={backup} />
        ))}
      </ul>
    </div>
  );
}

function One({ backup }: { backup: Backup }) {
  const { state, kind, partitions_done, partition_count, rows, bytes } = backup;
  return (
    <li>
      <time dateTime={backup.asked_at}>{new Date(backup.asked_at).toLocaleString("sv")}</time>
      <span>{kind ?? ""}</span>
      {state === "copying" && (
        <progress max={partition_count} value={partitions_done} aria-label="Partitions copied" />
      )}
      {state === "done" || state === "copying" ? (
        <span class="number">
          {number(rows)} {rows === 1 ? "row" : "rows"}, {sizeOf(bytes)}
        </span>
      ) : (
        <span class={state === "failed" ? "wrong" : "quiet"}>{state}</span>
      )}
    </li>
  );
}

function NewBackup({
  targets,
  onStart,
}: {
  targets: readonly string[];
  onStart: (target: string, schedule?: Schedule) => void;
}) {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    onStart(String(form.get("target")), SCHEDULES[String(form.get("schedule"))]);
  };
  return (
    <form class="new-key" onSubmit={submit}>
      <input
        name="target"
        required
        defaultValue={targets[0]}
        list="backup-targets"
        aria-label="Where to"
        autocomplete="off"
      />
      <datalist id="backup-targets">
        {targets.map((target) => (
          <option key={target} value={target} />
        ))}
      </datalist>
      <select name="schedule" aria-label="How often">
        {Object.keys(SCHEDULES).map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
      <button type="submit">Start</button>
    </form>
  );
}

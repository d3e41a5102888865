#include <fmt/format.h>

#include "advice/rules.h"
#include "base/quoting.h"
#include "base/text.h"

namespace queen::advice {
namespace {

void advise_on_mirror(const MirrorFacts& queue, AdviceList& out) {
  const Subject subject{queue.name};
  const std::string remedy = queue.owner_node
                                 ? fmt::format("Check the bucket and the log of node {}.", *queue.owner_node)
                                 : "No node owns the queue. Check the bucket and the logs of all nodes.";
  const auto add = [&](Rule rule, Severity severity, std::string title, std::optional<std::string> error) {
    out.add({rule, severity, subject, std::move(title), remedy, "queenctl lake status", std::move(error)});
  };
  if (!queue.healthy) {
    add(Rule::lake_behind, Severity::failure,
        fmt::format("The lake is {} behind {}", human_duration(queue.lag_seconds), queue.name),
        queue.last_error.message);
  } else if (queue.last_error.message && queue.last_error.at.us >= queue.last_window.end.us) {
    // An error stays in the status after the sink has recovered, so it counts only until the next window.
    add(Rule::lake_error, Severity::warning, fmt::format("The sink of {} reported an error", queue.name),
        queue.last_error.message);
  }
  if (queue.table_error)
    add(Rule::lake_error, Severity::warning, fmt::format("The Iceberg table of {} has an error", queue.name),
        queue.table_error);
}

void advise_on_loss(const MirrorFacts& queue, std::string_view sink, AdviceList& out) {
  if (queue.records_lost == 0 && !queue.loss_unknown) return;
  const std::string extent =
      queue.records_lost > 0 ? "lacks " + counted(queue.records_lost, "record") : "may lack records";
  out.add({Rule::lake_loss, Severity::failure, Subject{queue.name},
           fmt::format("The lake {} of {}", extent, queue.name),
           fmt::format(
               "They were removed before they were copied, or given up with lake continue; queenctl lake "
               "verify checks the lake. Set the queue's retentionSinkHold to {}, then acknowledge the loss.",
               sink),
           queenctl_line("lake ack-loss", {queue.name})});
}

void advise_on_skipped(const MirrorFacts& queue, AdviceList& out) {
  if (queue.records_skipped == 0) return;
  out.add({Rule::lake_skipped, Severity::warning, Subject{queue.name},
           fmt::format("The sink skipped {} of {}", counted(queue.records_skipped, "record"), queue.name),
           "They are older than the point at which it began the queue, or had been compacted by then. "
           "QUEEN_S3_START=new copies new queues "
           "from their first record. A new lake with QUEEN_S3_START=earliest copies those that the log has "
           "and that are not compacted; otherwise acknowledge them.",
           queenctl_line("lake ack-loss", {queue.name})});
}

void advise_on_repair(const MirrorFacts& queue, AdviceList& out) {
  const ColumnFacts& columns = queue.columns;
  if (columns.repairs.empty() && columns.waiting_fill_bytes == 0) return;

  std::string title = fmt::format("Older rows of {} lack the values of new columns", queue.name), remedy;
  if (!columns.repairs.empty()) {
    const auto& [column, successor] = columns.repairs.front();
    title = fmt::format("The column {} of {} lacks values that {} has", column, queue.name, successor);
    remedy = fmt::format("Until it is repaired, query coalesce({}, {}). ", successor, column);
  }

  std::string command = queenctl_line("lake columns", {queue.name});
  if (!queue.maintenance) {
    remedy += "The repair needs QUEEN_S3_MAINTENANCE=true.";
  } else if (columns.waiting_fill_bytes == 0) {
    remedy += "Maintenance is rewriting the older files.";
  } else {
    remedy +=
        fmt::format("That takes a rewrite of {:.1f} GiB, more than maintenance does in a day by itself.",
                    static_cast<double>(columns.waiting_fill_bytes) / (1 << 30));
    command = queenctl_line("lake compact", {queue.name});
  }
  out.add({Rule::lake_columns, Severity::warning, Subject{queue.name}, std::move(title), std::move(remedy),
           std::move(command)});
}

void advise_on_columns(const MirrorFacts& queue, AdviceList& out) {
  constexpr std::uint64_t kMisfitsForText = 8;
  const ColumnFacts& columns = queue.columns;
  const auto add = [&](std::string title, std::string remedy, std::string command) {
    out.add({Rule::lake_columns, Severity::warning, Subject{queue.name}, std::move(title), std::move(remedy),
             std::move(command)});
  };
  const std::string show = queenctl_line("lake columns", {queue.name});

  if (columns.warning)
    add(fmt::format("The columns of {} cannot change", queue.name),
        fmt::format("The sink says: {}.", *columns.warning), show);
  advise_on_repair(queue, out);

  // Misfits of a column that an operator has declared are that operator's choice.
  if (columns.misfits > 0 && columns.automatic)
    add(fmt::format("{} did not fit the column {} of {}", counted(columns.misfits, "value"),
                    columns.misfit_column, queue.name),
        "They are NULL there, and _misfits names them. Correct the producer, or give the column a type that "
        "holds them all, such as double for fractions, timestamp for nanoseconds, or json for any value.",
        columns.misfits < kMisfitsForText
            ? show
            : queenctl_line("lake alter-column --type json", {queue.name, columns.misfit_column}));
  if (columns.unplaced_rows > 0)
    add(fmt::format("{} has {} with values that have no column", queue.name,
                    counted(columns.unplaced_rows, "row")),
        "The values are in payload, and _misfits names their place. Compaction adds those whose field has a "
        "column by now. If the table has 1,000 leaves, drop some.",
        queenctl_line("lake compact", {queue.name}));
}

void advise_on_latest(const MirrorFacts& queue, AdviceList& out) {
  const LatestFacts& latest = queue.latest;
  const auto add = [&](Severity severity, std::string title, std::string remedy) {
    out.add({Rule::lake_latest, severity, Subject{queue.name}, std::move(title), std::move(remedy),
             queenctl_line("lake latest", {queue.name})});
  };
  const std::string reason = fmt::format("The sink says: {}.", latest.reason);

  // A refusal is healthy if nobody has asked for the table.
  if (latest.phase == "refused")
    add(latest.healthy ? Severity::warning : Severity::failure,
        fmt::format("{} cannot have a latest table", queue.name),
        reason + " If it needs none, turn it off with --off.");
  else if (!latest.healthy)
    add(Severity::failure, fmt::format("The latest table of {} is not being updated", queue.name), reason);

  if (latest.keyless > 0)
    add(Severity::warning,
        fmt::format("The latest table of {} leaves out {} without its key", queue.name,
                    counted(latest.keyless, "message")),
        "They are in the history table. Correct the producer, or choose another key with --key.");
}

}  // namespace

void advise_on_lake(const LakeFacts& lake, AdviceList& out) {
  if (!lake.bucket.reachable) {
    out.add({Rule::lake_unavailable, Severity::failure, Subject(),
             fmt::format("The bucket {} is unreachable", lake.bucket.name),
             "Check its endpoint and credentials. queenctl doctor tests them if it has the node's QUEEN_S3_* "
             "variables.",
             "queenctl lake status", lake.bucket.error});
  } else if (lake.error) {
    out.add({Rule::lake_unavailable, Severity::failure, Subject(), "The sink is not running",
             "Correct its settings, or what the error names.", "queenctl lake status", lake.error});
  }
  for (const MirrorFacts& queue : lake.queues) {
    advise_on_mirror(queue, out);
    advise_on_loss(queue, lake.sink, out);
    advise_on_skipped(queue, out);
    advise_on_columns(queue, out);
    advise_on_latest(queue, out);
  }
}

}  // namespace queen::advice

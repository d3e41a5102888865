// Which of the labels in a queue's name, as in `<namespace>.<task>`, a caller may give to the queue.
//
// A label puts a queue's messages before the workers that pop by it, so a caller that may push to `a.*` must
// not reach the workers of the task `billing` by creating `a.billing`. Its request still succeeds, and the
// queue gets no such label.
//
// Why it is safe. The decision depends only on the name and the caller's grants, and travels with the
// command. So it does not matter whether this node knows the queue, or whether the queue is deleted before
// the planner sees the command.
#pragma once

#include "auth/grants.h"
#include "broker/broker.h"

namespace queen::request {

// Sets Command::withheld_labels for every queue that the command could create.
void withhold_labels(machine::Command& command, const auth::Rights& rights, broker::Broker& broker);

// The same for a command of a connector, which gives a queue no label that it lacks, or lacked when it was
// deleted.
void withhold_missing_labels(machine::Command& command, broker::Broker& broker);

// Returns the labels of the name for which the caller has no grant.
machine::WithheldLabels withheld_labels(const auth::Rights& rights, std::string_view queue);

// For a request after which the broker itself may create the queue, with all the labels of its name.
void require_labels_of_name(auth::Decision& decision, std::string_view queue);

}  // namespace queen::request

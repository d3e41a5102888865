#include "advice/rules.h"

#include <gtest/gtest.h>

#include "wire/json.h"

namespace queen::advice::rules_test {
namespace {

using enum Rule;
using Rules = std::vector<Rule>;

template <class Facts>
Rules rules_of(void (*advise)(const Facts&, AdviceList&), std::string_view json) {
  AdviceList list;
  advise(wire::from_json<Facts>(json, "it").value(), list);
  Rules rules;
  for (const Advice& one : list.advice) rules.push_back(one.rule);
  return rules;
}

TEST(Advice, AWorkingOrDisabledConnectorGetsNone) {
  for (const std::string_view status :
       {R"({"phase":"streaming","error":null,"slotLagBytes":1073741824,"slotBounded":true})",
        R"({"phase":"disabled","slotLagBytes":null,"slotBounded":null})", R"({"phase":"running","held":0})"})
    EXPECT_EQ(rules_of(advise_on_connector, R"({"status":)" + std::string(status) + "}"), Rules()) << status;
}

TEST(Advice, EachProblemOfAConnectorHasItsRule) {
  EXPECT_EQ(rules_of(advise_on_connector, R"({"status":{"phase":"error","error":{"code":"slot_lost"},
      "slotLagBytes":1073741825,"slotBounded":false,"alarms":[{"code":"differs"}],"rejected":1}})"),
            (Rules{connector_error, connector_alarm, slot_lag, slot_unbounded, outbox_rejected}));
  EXPECT_EQ(rules_of(advise_on_connector, R"({"status":{"error":{"code":"statement"},"held":1,"missed":1}})"),
            (Rules{connector_held, connector_loss}));
  EXPECT_EQ(rules_of(advise_on_connector, R"({"status":{"error":{"code":"restored"}}})"),
            Rules{connector_restored});
}

TEST(Advice, ASourceUsesTheQueuesThatItsOutboxMayName) {
  const auto source = wire::from_json<ConnectorFacts>(
      R"({"source":{"tables":[{"queue":"a","outbox":true},{"queue":"b","outbox":{"queue":"c","queues":["d"]}}]}})",
      "it");

  for (const char* queue : {"a", "b", "d"}) EXPECT_TRUE(source.value().uses(queue)) << queue;
  EXPECT_FALSE(source.value().uses("c"));
}

TEST(Advice, ASlotThatIsBehindIsAFailureOnlyWhileNobodyReadsIt) {
  const auto severity_in = [](std::string phase) {
    ConnectorFacts source;
    source.status.phase = std::move(phase);
    source.status.slot_lag_bytes = 5'000'000'000;

    AdviceList list;
    advise_on_connector(source, list);
    return list.advice.at(0).severity;
  };

  EXPECT_EQ(severity_in("streaming"), Severity::warning);
  EXPECT_EQ(severity_in("snapshot"), Severity::warning);
  EXPECT_EQ(severity_in("disabled"), Severity::failure);
  EXPECT_EQ(severity_in("error"), Severity::failure);
}

TEST(Advice, AHealthyNodeGetsNone) {
  EXPECT_EQ(rules_of(advise_on_cluster, R"({"leaderId":1,"members":[{"role":"voter"}]})"), Rules());
}

TEST(Advice, FailuresOfNodesComeBeforeWarnings) {
  constexpr std::string_view kCluster = R"({"leaderId":1,"members":[
      {"role":"voter","version":"1","disk":{"usedPct":81,"highPct":85},"warnings":[{"code":"clock_lead"}]},
      {"role":"voter","version":"2","disk":{"full":true},"damagedFiles":1,"lagEntries":1001,"error":"x"}]})";
  EXPECT_EQ(rules_of(advise_on_cluster, kCluster),
            (Rules{node_fault, node_disk, node_damaged, node_disk, node_behind, node_warning, even_voters,
                   mixed_versions}));
}

TEST(Advice, DamageIsReportedOnce) {
  EXPECT_EQ(rules_of(advise_on_cluster, R"({"leaderId":1,"members":[
      {"role":"voter","damagedFiles":1,"warnings":[{"code":"damaged"}]}]})"),
            Rules{node_damaged});
}

TEST(Advice, AnOldDataVersionShowsAnUnfinishedUpgrade) {
  NodeFacts voter;
  voter.role = "voter";
  AdviceList list;
  advise_on_cluster({1U, {voter, voter, voter}, true}, list);
  ASSERT_EQ(list.total, 1U);
  EXPECT_EQ(list.advice[0].rule, mixed_versions);
}

TEST(Advice, ALearnerDoesNotMakeAQuorum) {
  constexpr std::string_view kCluster = R"({"leaderId":1,"members":[
      {"role":"voter"},{"role":"learner"},{"role":"voter","reachable":false}]})";
  EXPECT_EQ(rules_of(advise_on_cluster, kCluster), (Rules{no_leader, node_unreachable}));
}

TEST(Advice, TwoHistoriesAreReportedOnceForEachGroup) {
  EXPECT_EQ(rules_of(advise_on_cluster, R"({"leaderId":1,"members":[{"role":"voter"},
      {"role":"voter","error":"x","twoHistories":[1,2]},{"role":"voter","twoHistories":[2]}]})"),
            (Rules{two_histories, two_histories}));
}

TEST(Advice, ANodeIsBehindIfAnyOfItsGroupsIs) {
  EXPECT_EQ(rules_of(advise_on_cluster, R"({"leaderId":1,"members":[{"role":"voter","lagSeconds":null},
      {"role":"learner","lagSeconds":60},{"role":"learner","lagSeconds":61,"lagGroup":2}]})"),
            Rules{node_behind});
}

// Group 1 is on nodes 1 to 3, and node 4 is empty.
struct Placed : placement::View {
  Placed() {
    map.groups = {{}, {true, 7}};
    for (std::uint64_t id = 1; id <= 4; ++id) {
      map.nodes.push_back({{id}});
      reports.push_back({.id = {id}, .replicas_max = 1});
      if (id == 4) break;
      map.groups[1].replicas.push_back({{id}, true, placement::ReplicaState::active});
      reports.back().replicas.push_back({1, true, true, id == 1, 1});
    }
  }
  Rules rules() const {
    AdviceList list;
    advise_on_placement(*this, list);
    Rules out;
    for (const Advice& one : list.advice) out.push_back(one.rule);
    return out;
  }
};

TEST(Advice, ADeadNodeMattersToPlacementOnlyWithReplicas) {
  Placed view;
  view.reports.pop_back();
  EXPECT_EQ(view.rules(), Rules());
  view.map.groups[1].replicas.push_back({{4}});
  EXPECT_EQ(view.rules(), (Rules{replicas_unreachable, move_stalled}));
  view.map.groups[1].replicas.back().state = placement::ReplicaState::orphaned;
  EXPECT_EQ(view.rules(), Rules{orphaned_replica});
}

TEST(Advice, AGroupWithoutALeaderIsReportedOnce) {
  Placed view;
  view.reports[1].replicas[0].ready = false;
  EXPECT_EQ(view.rules(), Rules{replica_problem});
  view.reports[0].replicas[0].leads = false;
  EXPECT_EQ(view.rules(), Rules{group_no_leader});
  view.reports[1].replicas[0].problem = "x";
  EXPECT_EQ(view.rules(), (Rules{replica_problem, group_no_leader}));
}

TEST(Advice, AGroupWithTwoHistoriesGetsNoAdviceThatWouldReplaceAReplica) {
  Placed view;
  view.reports[1].replicas[0].problem = "x";
  view.reports[1].replicas[0].two_histories = true;
  EXPECT_EQ(view.rules(), Rules{two_histories});
}

TEST(Advice, AMoveToALiveNodeIsReportedOnceItStalls) {
  Placed view;
  view.map.groups[1].replicas.push_back({{4}});
  EXPECT_EQ(view.rules(), Rules());
  view.stalled = {{1, NodeId{4}}};
  EXPECT_EQ(view.rules(), Rules{move_stalled});
}

TEST(Advice, ADrainWithoutRoomBlocksTheGroup) {
  Placed view;
  view.map.nodes[0].draining = true;
  EXPECT_EQ(view.rules(), Rules());
  view.reports[3].replicas_max = 0;
  EXPECT_EQ(view.rules(), Rules{group_blocked});
}

TEST(Advice, AMajorityMayShareAZoneOnlyIfThereIsNoOther) {
  Placed view;
  for (placement::NodeEntry& node : view.map.nodes) node.zone = "a";
  EXPECT_EQ(view.rules(), Rules());
  view.map.nodes[0].zone = "b";
  EXPECT_EQ(view.rules(), Rules{shared_zone});
  view.map.nodes[1].zone = "c";
  EXPECT_EQ(view.rules(), Rules());
}

TEST(Advice, AnErrorOfTheSinkCountsUntilTheNextWindow) {
  const auto with_window = [](const std::string& end) {
    return rules_of(advise_on_lake, R"({"queues":[{"lastError":{"at":"2030-01-02","message":"x"},)"
                                    R"("lastWindow":{"end":")" +
                                        end + R"("}}]})");
  };
  EXPECT_EQ(with_window("2030-01-01"), Rules{lake_error});
  EXPECT_EQ(with_window("2030-01-03"), Rules());
}

TEST(Advice, MisfitsCountOnlyInAutomaticColumns) {
  EXPECT_EQ(rules_of(advise_on_lake, R"({"queues":[{"columns":{"misfits":3,"automatic":true}}]})"),
            Rules{lake_columns});
  EXPECT_EQ(rules_of(advise_on_lake, R"({"queues":[{"columns":{"misfits":3}}]})"), Rules());
}

TEST(Advice, AFillThatWaitsHasTheQueryAndTheCommand) {
  const auto lake = wire::from_json<LakeFacts>(
      R"({"queues":[{"name":"orders","maintenance":{},"columns":{"waitingFillBytes":20000000000,)"
      R"("repairs":[{"column":"total","successor":"total__double"}]}}]})",
      "it");
  AdviceList list;
  advise_on_lake(lake.value(), list);

  EXPECT_TRUE(
      list.advice.at(0).remedy.starts_with("Until it is repaired, query coalesce(total__double, total)."));
  EXPECT_EQ(list.advice.at(0).command, "queenctl lake compact orders");
}

TEST(Advice, ALatestTableIsReportedIfItIsUnhealthyRefusedOrLeavesOutMessages) {
  const auto severities = [](std::string_view latest) {
    AdviceList list;
    const std::string json = R"({"queues":[{"latest":)" + std::string(latest) + "}]}";
    advise_on_lake(wire::from_json<LakeFacts>(json, "it").value(), list);

    std::vector<Severity> found;
    for (const Advice& one : list.advice)
      if (one.rule == lake_latest) found.push_back(one.severity);
    return found;
  };

  EXPECT_TRUE(severities(R"({"phase":"current","reason":null})").empty());
  EXPECT_TRUE(severities(R"({"phase":"waiting","reason":"the source is copying the table"})").empty());
  EXPECT_EQ(severities(R"({"phase":"refused"})"), std::vector{Severity::warning});
  EXPECT_EQ(severities(R"({"phase":"refused","healthy":false})"), std::vector{Severity::failure});
  EXPECT_EQ(severities(R"({"phase":"failed","healthy":false,"keyless":2})"),
            (std::vector{Severity::failure, Severity::warning}));
}

TEST(Advice, ALossIsReportedEvenWithoutTheBucket) {
  EXPECT_EQ(rules_of(advise_on_lake,
                     R"({"bucket":{"reachable":false},"queues":[{"healthy":false,"lossUnknown":true}]})"),
            (Rules{lake_unavailable, lake_loss, lake_behind}));
}

// Group g is behind in five partitions, and was counted while it held none of them.
struct BehindGroup {
  query::QueueSummaryView queue;
  std::vector<broker::ActiveConsumer> consumers = std::vector<broker::ActiveConsumer>(2);

  BehindGroup() {
    queue.counts = query::QueueCounts{};
    queue.counts->groups["g"] = flow().backlog = backlog(5);
    for (broker::ActiveConsumer& consumer : consumers) consumer.group = "g";
  }
  static query::Backlog backlog(std::uint64_t partitions) { return {100, 0, partitions, 0, "p"}; }
  query::GroupFlow& flow() { return queue.counts->flows["g"]; }
  Rules rules() const {
    AdviceList list;
    const auto is_unreadable = [](const std::string&, const std::string&) { return false; };
    advise_on_queue({queue, consumers, false, 0, true, is_unreadable}, list);
    Rules out;
    for (const Advice& one : list.advice) out.push_back(one.rule);
    return out;
  }
};

TEST(Advice, ConsumersAreNotAddedBeyondMaxConcurrency) {
  BehindGroup group;
  group.queue.row.max_concurrency = 3;
  EXPECT_EQ(group.rules(), Rules{slow_consumers});
  group.queue.row.max_concurrency = 2;
  EXPECT_EQ(group.rules(), Rules{concurrency_limit});
}

TEST(Advice, AWaitingConsumerShowsThatARateIsReached) {
  BehindGroup group;
  group.queue.row.rate_limit = {1, 1000, 1};
  EXPECT_EQ(group.rules(), Rules{slow_consumers});
  group.consumers[1].waiting_pops = 1;
  EXPECT_EQ(group.rules(), Rules{rate_limit});
}

TEST(Advice, AFewThrottledPartitionsHideNoOtherCause) {
  BehindGroup group;
  group.queue.row.partition_rate_limit = {1, 1000, 1};
  group.flow().limited[query::Limit::partition_rate] = BehindGroup::backlog(4);
  EXPECT_EQ(group.rules(), (Rules{partition_rate_limit, slow_consumers}));
  group.flow().limited[query::Limit::partition_rate] = BehindGroup::backlog(5);
  EXPECT_EQ(group.rules(), Rules{partition_rate_limit});
  group.consumers.clear();
  group.flow().backlog = {};
  EXPECT_EQ(group.rules(), Rules{no_consumer});
}

TEST(Advice, AQueueIsNearlyFullFromNineTenths) {
  BehindGroup group;
  group.queue.size = query::BoundedSize{89, 100};
  EXPECT_EQ(group.rules(), Rules{slow_consumers});
  group.queue.size->messages = 90;
  EXPECT_EQ(group.rules(), (Rules{slow_consumers, queue_full}));
}

TEST(Advice, SkippedRecordsLinkToTheLake) {
  AdviceList list;
  list.add({lake_skipped, Severity::warning, Subject{"q"}, "", ""});
  EXPECT_EQ(list.advice.at(0).link, "#/lake?queue=q");
}

TEST(Advice, TheLimitKeepsTheMostSevere) {
  AdviceList list{1};
  list.add({dead_letters, Severity::warning, Subject{"q"}, "", ""});
  list.add({lake_loss, Severity::failure, Subject{"a&b"}, "", ""});
  ASSERT_EQ(list.advice.size(), 1U);
  EXPECT_EQ(list.advice[0].link, "#/lake?queue=a%26b");
  EXPECT_EQ(list.total, 2U);
}

}  // namespace
}  // namespace queen::advice::rules_test

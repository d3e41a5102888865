#include "broker/sequencer/step_meter.h"

#include <gtest/gtest.h>

namespace queen::broker::step_meter_test {
namespace {

struct StepMeterTest : ::testing::Test, Clock {
  std::int64_t wall_us() override { return now_us; }
  std::int64_t mono_us() override { return now_us; }
  std::int64_t thread_cpu_us() override {
    ++readings;
    return cpu_us;
  }
  void step(std::int64_t running_us, std::int64_t waiting_us = 0) {
    meter.begin();
    cpu_us += running_us;
    now_us += running_us + waiting_us;
    meter.end();
  }

  std::int64_t now_us = 0, cpu_us = 0, readings = 0;
  StepMeter meter{*this};
};

TEST_F(StepMeterTest, KeepsTheMostCpuTimeForHalfAMinuteAtLeast) {
  step(5'000);
  step(2'000, 30'000'000);
  EXPECT_EQ(meter.longest_us(), 5'000);
  now_us += 30'000'000;
  EXPECT_EQ(meter.longest_us(), 2'000);
  step(3'000);
  EXPECT_EQ(meter.longest_us(), 3'000);
}

TEST_F(StepMeterTest, ShortStepsShareAReading) {
  for (int i = 0; i < 100; ++i) step(10);
  EXPECT_EQ(meter.longest_us(), 10);
  EXPECT_EQ(readings, 2);
}

}  // namespace
}  // namespace queen::broker::step_meter_test

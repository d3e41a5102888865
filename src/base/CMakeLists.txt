queen_add_module(base
  clock.cc
  core_scrub.cc
  crash_points.cc
  hash.cc
  ids.cc
  invariant.cc
  log.cc
  message_content.cc
  metrics_page.cc
  shared_bytes.cc
  table_hash.cc
  text.cc
  trust_store.cc
  async/executor.cc
  async/frame_pool.cc
  async/job.cc
  async/pacer.cc
  async/pool.cc
  async/shared_threads.cc)
target_link_libraries(queen_base
  PUBLIC Boost::headers fmt::fmt tl::expected Threads::Threads
  PRIVATE OpenSSL::Crypto prometheus-cpp::core simdjson::simdjson spdlog::spdlog PkgConfig::xxhash)

if(BUILD_TESTING)
  queen_add_unit_tests(base
    tests/base_test.cc
    tests/core_scrub_test.cc
    tests/crash_points_test.cc
    tests/job_test.cc
    tests/metrics_page_test.cc
    tests/response_budget_test.cc
    tests/shared_bytes_test.cc
    tests/shared_threads_test.cc
    tests/task_test.cc
    tests/text_test.cc
    tests/unique_function_test.cc)
endif()

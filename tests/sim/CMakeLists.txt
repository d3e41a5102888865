# A whole node, its sink and a bucket in one thread from one seed; run by `scripts/test sim`.
file(GLOB sim_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.cc)
set(crash_dir ${CMAKE_SOURCE_DIR}/tests/crash)
add_executable(sim EXCLUDE_FROM_ALL ${sim_sources} ${crash_dir}/disk_checkpoint.cc)
queen_compile(sim)
target_include_directories(sim PRIVATE ${CMAKE_CURRENT_SOURCE_DIR} ${crash_dir})
target_link_libraries(sim PRIVATE sim_checkers queen_cli queen_sink queen_api queen_broker)
if(NOT QUEEN_SANITIZE)
  # A history builds and drops several whole nodes: with the C library's heap that is a fifth of its time.
  target_link_libraries(sim PRIVATE mimalloc)
endif()
set_target_properties(sim PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
add_subdirectory(checkers)

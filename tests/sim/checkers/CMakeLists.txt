# The oracles of the simulator, which need nothing of it: a library of their own and its tests.
add_library(sim_checkers STATIC EXCLUDE_FROM_ALL ${CMAKE_CURRENT_SOURCE_DIR}/linearizable.cc
            ${CMAKE_CURRENT_SOURCE_DIR}/lake_oracle.cc ${CMAKE_CURRENT_SOURCE_DIR}/lake_text.cc
            ${CMAKE_CURRENT_SOURCE_DIR}/short_redo.cc)
queen_compile(sim_checkers)
target_include_directories(sim_checkers PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(sim_checkers PUBLIC queen_sink)

file(GLOB checker_tests CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_test.cc)
add_executable(sim_checkers_tests EXCLUDE_FROM_ALL ${checker_tests})
queen_compile(sim_checkers_tests)
target_link_libraries(sim_checkers_tests PRIVATE sim_checkers GTest::gtest_main)
set_target_properties(sim_checkers_tests PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})

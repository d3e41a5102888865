add_subdirectory(qlog)
add_subdirectory(store)

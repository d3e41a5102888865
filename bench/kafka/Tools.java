// Runs Kafka's command-line tools in one JVM, so that only the first runs pay for compilation. Each input line has
// commands that run together, separated by " & ". Their output is followed by the line "done".

import java.util.*;

public class Tools {
  static void run(String[] words) {
    try {
      Class.forName("org.apache.kafka.tools." + words[0]).getMethod("main", String[].class)
          .invoke(null, (Object) Arrays.copyOfRange(words, 1, words.length));
    } catch (ReflectiveOperationException error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  public static void main(String[] arguments) throws Exception {
    for (var input = new Scanner(System.in); input.hasNextLine(); System.out.println("done")) {
      var threads = Arrays.stream(input.nextLine().split(" & ")).map(command -> new Thread(() -> run(command.split(" ")))).toList();
      threads.forEach(Thread::start);
      for (Thread thread : threads) thread.join();
    }
  }
}
